//! Cost of encoding, signing, verifying and decoding a message, and of writing its JSON.

mod head;
mod json;
mod opener;
mod sealer;

use bellwether_meter::Meter;

fn main() {
    Meter::run(&[head::measure, json::measure, sealer::measure, opener::measure]);
}
