//! The seeds in `seeds.txt`, which are known to reach rare situations or to find planted bugs.
//!
//! Any change to a node can change what a seed does. So these seeds are only tried first, and others follow if needed.

use bellwether_message::planted::Planted;

const NOTED: &str = include_str!("../seeds.txt");

/// All noted seeds.
pub fn seeds() -> impl Iterator<Item = u64> {
    lines().map(|(seed, _)| seed)
}

/// The seed that is noted as finding a bug.
pub fn seed_for(bug: Planted) -> Option<u64> {
    let name = format!("{bug:?}");
    lines().find_map(|(seed, bugs)| bugs.contains(&name.as_str()).then_some(seed))
}

/// Each seed with the names of its bugs.
fn lines() -> impl Iterator<Item = (u64, Vec<&'static str>)> {
    NOTED.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let mut words = line.split_whitespace();
        let seed = words.next()?.parse().expect("a line of seeds.txt begins with a seed");
        Some((seed, words.collect()))
    })
}
