use super::*;

fn purged(pattern: &str, numbers: (u64, u64), seqs: [u64; 2]) -> Purged {
    let [first, last] = seqs.map(|seq| Place { epoch: Epoch(1), seq });
    let mut captured = Spans::default();
    captured.add(&NodeId::new("a").unwrap(), first, last);
    Purged {
        instance: Instance::Events,
        stream: StreamName::new("orders").unwrap(),
        id: StreamId(7),
        pattern: Pattern::new(pattern).ok(),
        topics: Vec::new(),
        numbers,
        appended: Spans::default(),
        captured,
        shows_captured: false,
    }
}

fn all(each: impl IntoIterator<Item = Purged>) -> Purges {
    let mut purges = Purges::default();
    for purged in each {
        purges.set(&purged.key(), Some(Arc::new(purged)));
    }
    purges
}

#[test]
fn a_record_keeps_its_form() {
    let text = r#"{"instance":"events","stream":"orders","id":"0000000000000007","pattern":"orders:1","numbers":[1,5],"appended":{},"captured":{"a":[[1,3],[1,4]]}}"#;
    let record = purged("orders:1", (1, 5), [3, 4]);
    assert_eq!(serde_json::from_str::<Purged>(text).unwrap(), record);
    assert_eq!(record.key(), "purged/0000000000000007/1-5/orders:1");
}

#[test]
fn a_purge_absorbs_only_earlier_ones_of_the_same_topics() {
    let earlier = purged("orders:1", (1, 5), [3, 4]);
    let others = [
        purged("orders:2", (1, 5), [1, 2]),
        purged("orders:1", (7, 7), [1, 1]),
        purged("orders:1", (1, 99), [1, 99]),
    ];
    let purges = all(others.into_iter().chain([earlier.clone()]));
    let mut new = purged("orders:1", (1, 9), [8, 9]);
    assert_eq!(purges.absorb_into(&mut new), [earlier.key()]);
    assert_eq!(new, purged("orders:1", (1, 9), [3, 9]));
}

#[test]
fn many_topics_are_looked_for_by_few_patterns() {
    let mut purges = all((0..9).map(|key| purged(&format!("kv:{}:{key}", key % 2), (1, 1), [1, 1])));
    let texts = |most| Vec::from_iter(purges.patterns(Instance::Events, most).iter().map(Pattern::to_string));
    assert_eq!(texts(9).len(), 9);
    assert_eq!(texts(8), ["kv:0:*", "kv:1:*"]);
    assert_eq!(texts(1), ["kv:*"]);
    assert_eq!(purges.patterns(Instance::Audit, 1), []);
    for key in Vec::from_iter(purges.by_key.keys().cloned()) {
        purges.set(&key, None);
    }
    assert!(purges.is_empty() && purges.by_beginning.is_empty());
}
