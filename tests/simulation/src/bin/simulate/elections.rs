//! The model check of elections, and the search for their planted bugs.

use std::process::ExitCode;
use std::time::Instant;

use anyhow::anyhow;
use bellwether_message::planted::{Planted, plant};
use bellwether_simulation::Bounds;

/// The bounds that are checked unless others are named. All at once would be too many states.
const USUAL: [&str; 6] = [
    "elections=3,groups=2",
    "elections=2,groups=2,crashes=1,reads=1",
    "elections=2,groups=1,emptied=1,changes=2",
    "elections=2,groups=1,purges=1",
    "elections=1,groups=1,spares=1,changes=2",
    "elections=2,groups=2,damaged=1",
];

/// Checks the model within each of the bounds. Without any, the usual ones must hold, and show each planted bug.
pub(crate) fn check(named: &[String]) -> anyhow::Result<ExitCode> {
    let parse = |text: &str| text.parse::<Bounds>().map_err(|err| anyhow!(err));
    let usual = USUAL.into_iter().filter(|_| named.is_empty());
    let mut is_good = true;
    for text in named.iter().map(String::as_str).chain(usual) {
        let began = Instant::now();
        match parse(text)?.check() {
            Ok(states) => println!("{text}: {states} states in {:.1} s", began.elapsed().as_secs_f64()),
            Err(counterexample) => {
                println!("{text}: {counterexample}\nagain: cargo run -p bellwether-simulation -- --elections {text}");
                is_good = false;
            }
        }
    }
    let bugs = Planted::ELECTIONS.into_iter().chain(Planted::DAMAGED_VOTERS);
    for bug in bugs.filter(|_| named.is_empty()) {
        let bounds = parse(match bug {
            Planted::VotersChangedAlone | Planted::TwoVotersAtOnce | Planted::EarlierDefinitionGetsVote => USUAL[4],
            Planted::EmptiedCopyKeepsId => USUAL[2],
            Planted::LostTailCounts => USUAL[5],
            _ => USUAL[1],
        })?;
        plant(Some(bug));
        let found = bounds.check().err();
        plant(None);
        is_good &= found.is_some();
        match found {
            Some(counterexample) => println!("{bug:?} is found: {counterexample}"),
            None => println!("{bug:?} is NOT FOUND"),
        }
    }
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
