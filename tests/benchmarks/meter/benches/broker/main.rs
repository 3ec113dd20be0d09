//! Cost of a message inside one node: matching, retaining, delivering and reading it.

mod backlog;
mod group;
mod matcher;
mod route;
mod subscription;

use bellwether_meter::Meter;

fn main() {
    Meter::run(&[
        matcher::measure,
        route::measure,
        backlog::measure,
        group::measure,
        subscription::measure,
    ]);
}
