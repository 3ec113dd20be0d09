use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::*;

fn sent<T: Serialize + DeserializeOwned>(value: &T, bytes: &mut usize) -> T {
    let json = serde_json::to_vec(value).unwrap();
    assert!(
        json.len() < 256 * 1024,
        "a question or an answer has {} bytes",
        json.len()
    );
    *bytes += json.len();
    serde_json::from_slice(&json).unwrap()
}

/// Compares two nodes that have `common`, and each some more. Asserts that just these are found, and returns the bytes sent.
fn compare(common: &[u64], surplus: &[u64], lacking: &[u64]) -> usize {
    let mut comparison = Comparison::new(Arc::new([common, surplus].concat().into()));
    let other = Fingerprints::from([common, lacking].concat());
    let mut bytes = 0;
    while let Some(question) = comparison.question() {
        let answer = other.describe(&sent(&question, &mut bytes));
        comparison.on_answer(sent(&answer, &mut bytes));
    }
    for (mut found, expected) in [(comparison.surplus, surplus), (comparison.lacking, lacking)] {
        found.sort_unstable();
        assert!(found.iter().eq(BTreeSet::from_iter(expected)));
    }
    bytes
}

fn random(rng: &mut StdRng, count: usize) -> Vec<u64> {
    Vec::from_iter((0..count).map(|_| rng.random()))
}

#[test]
fn just_the_differences_are_found_whatever_the_sizes() {
    let sizes = [0, 1, FEW, FEW + 1, FEW_IF_ALL_LACK + 1, 3_000];
    let mut rng = StdRng::seed_from_u64(1);
    for common in sizes {
        for surplus in sizes {
            for lacking in sizes {
                let [common, surplus, lacking] = [common, surplus, lacking].map(|count| random(&mut rng, count));
                compare(&common, &surplus, &lacking);
            }
        }
    }
}

#[test]
fn the_cost_follows_the_difference() {
    let mut rng = StdRng::seed_from_u64(2);
    let common = random(&mut rng, 100_000);
    for (differences, max_bytes) in [(0, 50), (1, 1_300), (100, 60_000), (100_000, 6_000_000)] {
        let bytes = compare(&common, &[], &random(&mut rng, differences));
        assert!(bytes <= max_bytes, "{bytes} bytes for {differences} differences");
    }
    let bytes = compare(&[], &[], &common);
    assert!(bytes <= 12 * common.len(), "{bytes} bytes for a node that has nothing");
}

#[test]
fn fingerprints_that_differ_only_in_their_last_digits_are_told_apart() {
    let near_the_end = Vec::from_iter((0..200).map(|less| u64::MAX - less));
    compare(&near_the_end[2..], &near_the_end[..1], &near_the_end[1..2]);
}

#[test]
fn senseless_questions_and_answers_do_no_harm() {
    let own = Fingerprints::from(vec![1, 2, u64::MAX]);
    assert_eq!(own.describe(&[(Span(u64::MAX, u32::MAX), 5); 600]).len(), MAX_SPANS);
    for descriptions in [0, 1, 3] {
        let mut comparison = Comparison::new(Arc::new(own.clone()));
        for _ in 0..1_000 {
            let divided = (0..descriptions).map(|_| Description::Divided(Numbers(vec![7])));
            comparison.on_answer(divided.collect());
        }
        assert!(comparison.question().is_none());
    }
}

/// Nodes of different versions compare their records.
#[test]
fn the_encodings_are_fixed() {
    let question = Comparison::new(Arc::new(vec![3].into())).question().unwrap();
    assert_eq!(json!(question), json!([[[0, 0], 3]]));
    let answers = [vec![3], vec![2, 0xff]].map(|own| Fingerprints::from(own).describe(&question));
    assert_eq!(
        json!(answers),
        json!([["same"], [{"listed": "AAAAAAAAAAIAAAAAAAAA/w"}]])
    );
}
