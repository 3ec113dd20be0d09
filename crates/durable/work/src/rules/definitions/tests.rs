use bellwether_message::{Instance, Pattern};
use bellwether_streams::StreamId;
use proptest::prelude::*;

use super::*;

fn settings(topic: &str) -> GroupSettings {
    GroupSettings::new(Instance::Events, [Pattern::new(topic).unwrap()])
}

fn node(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

/// The settings of a group, and when it was created.
fn state(known: &Definitions, name: &GroupName) -> (GroupSettings, i64) {
    let known = known.get(name).unwrap().clone();
    (known.settings.unwrap(), known.started.at.as_millis())
}

#[test]
fn a_group_keeps_its_instance_and_its_beginning() {
    let (name, a) = (GroupName::new("g").unwrap(), node("a"));
    let mut known = Definitions::default();
    let at = Timestamp::from_millis;
    assert_eq!(known.set(&name, settings("x"), &a, at(1)), Ok(true));
    let started = known.get(&name).unwrap().started.clone();
    let mut other = settings("y");
    other.begin = GroupBegin::Earliest;
    assert_eq!(known.set(&name, other.clone(), &a, at(2)), Ok(false));
    assert_eq!(known.get(&name).unwrap().started, started);
    assert_eq!((started.begin, started.at), (GroupBegin::Now, at(1)));
    other.instance = Instance::Audit;
    assert!(matches!(
        known.set(&name, other, &a, at(3)),
        Err(GroupError::OtherInstance { .. })
    ));
    assert!(known.rewind(&name, GroupBegin::Earliest, &a, at(4)));
    assert_eq!(known.get(&name).unwrap().started.change, 3);
    assert!(known.delete(&name, &a, at(5)) && !known.delete(&name, &a, at(5)));
    assert!(!known.rewind(&name, GroupBegin::Now, &a, at(6)));
    // After a deletion it is a new one.
    assert_eq!(known.set(&name, settings("x"), &a, at(7)), Ok(true));
}

#[test]
fn a_group_that_two_nodes_create_begins_with_the_first() {
    let name = GroupName::new("g").unwrap();
    let [mut one, mut other] = [("a", 5), ("b", 9)].map(|(id, time)| {
        let mut known = Definitions::default();
        let created = known.set(&name, settings(id), &node(id), Timestamp::from_millis(time));
        assert_eq!(created, Ok(true));
        known
    });
    for definition in other.all().cloned().collect::<Vec<_>>() {
        assert!(one.learn(definition));
    }
    for definition in one.all().cloned().collect::<Vec<_>>() {
        assert!(other.learn(definition.clone()) && !other.learn(definition));
    }
    assert_eq!(state(&one, &name), (settings("b"), 5));
    assert_eq!(one, other);
}

/// A node without a disk starts again, and its program sets its group before the node knows the others.
#[test]
fn what_a_program_sets_when_it_starts_counts() {
    let (name, at) = (GroupName::new("g").unwrap(), Timestamp::from_millis);
    let (a, b) = (node("a"), node("b"));
    let joins = |others: &Definitions| {
        let mut fresh = Definitions::default();
        assert_eq!(fresh.set(&name, settings("new"), &a, at(9)), Ok(true));
        let definition = others.all().next().unwrap().clone();
        let asked = fresh.created_later(&definition).cloned();
        fresh.learn(definition);
        fresh.set(&name, asked.unwrap().settings.unwrap(), &a, at(9)).unwrap();
        fresh.get(&name).unwrap().clone()
    };
    let mut others = Definitions::default();
    others.set(&name, settings("old"), &a, at(1)).unwrap();
    let changed = joins(&others);
    assert_eq!(others.created_later(&changed), None);
    assert!(others.learn(changed));
    assert_eq!(state(&others, &name), (settings("new"), 1));
    assert!(others.delete(&name, &b, at(5)));
    assert!(others.learn(joins(&others)));
    assert_eq!(state(&others, &name), (settings("new"), 9));
}

#[test]
fn the_newest_configuration_counts_in_whatever_order_nodes_start() {
    let (name, at) = (GroupName::new("g").unwrap(), Timestamp::from_millis);
    let starts = |id: &str, changed_at, time| {
        let mut known = Definitions::default();
        let created = known.configure(&name, settings(id), at(changed_at), &node(id), at(time));
        assert_eq!(created, Ok(true));
        known
    };
    let learns = |known: &mut Definitions, from: &Definitions| known.learn(from.get(&name).unwrap().clone());
    let state = |known: &Definitions| state(known, &name);

    // The node with the older configuration starts last, and its name would decide between equal changes.
    let (mut a, mut b) = (starts("a", 2_000, 5_000), starts("b", 1_000, 6_000));
    assert!(!learns(&mut a, &b) && learns(&mut b, &a));
    let again = b.configure(&name, settings("b"), at(1_000), &node("b"), at(7_000));
    assert_eq!((again, state(&b)), (Ok(false), (settings("a"), 5_000)));
    assert_eq!(a, b);

    // That configuration is changed. The group still begins where it was created.
    let changed = b.configure(&name, settings("x"), at(3_000), &node("b"), at(8_000));
    assert!(changed == Ok(false) && learns(&mut a, &b));
    assert_eq!(state(&a), (settings("x"), 5_000));

    // A node without a disk joins with a newer one.
    let mut c = starts("c", 4_000, 9_000);
    assert!(learns(&mut c, &a) && learns(&mut a, &c));
    assert_eq!(state(&a), (settings("c"), 5_000));
    assert_eq!(a, c);

    // A client changes the group, and after that a configuration is changed.
    assert_eq!(a.set(&name, settings("d"), &node("a"), at(10_000)), Ok(false));
    assert!(learns(&mut c, &a));
    for (changed_at, counts) in [(4_000, "d"), (10_500, "e")] {
        let set = c.configure(&name, settings("e"), at(changed_at), &node("c"), at(11_000));
        assert_eq!((set, state(&c)), (Ok(false), (settings(counts), 5_000)));
    }
}

/// If the node did not replace it, the clock would decide until that time has come.
#[test]
fn a_node_replaces_a_configuration_that_it_has_set_while_its_clock_was_ahead() {
    let (name, at) = (GroupName::new("g").unwrap(), Timestamp::from_millis);
    let mut known = Definitions::default();
    let mut configure = |id: &str, changed_at, by: &str, time| {
        let set = known.configure(&name, settings(id), at(changed_at), &node(by), at(time));
        set.unwrap();
        known.get(&name).unwrap().settings.clone().unwrap()
    };
    assert_eq!(configure("x", 9_000, "a", 9_000), settings("x"));
    assert_eq!(configure("y", 2_000, "a", 3_000), settings("y"));
    // The clock of another node may be behind.
    assert_eq!(configure("z", 2_500, "b", 3_000), settings("y"));
}

proptest! {
    /// Nodes that have made changes on their own know the same once each has learned from the others.
    #[test]
    fn nodes_agree_in_whatever_order_they_learn(
        changes in prop::collection::vec((0..3_usize, 0..3_usize, 0..5_u8), 0..20),
    ) {
        let names = ["x", "y", "z"].map(|name| GroupName::new(name).unwrap());
        let mut nodes = ["a", "b", "c"].map(|name| (node(name), Definitions::default()));
        for (at, name, change) in changes {
            let (id, known) = &mut nodes[at];
            let time = Timestamp::from_millis(0);
            match change {
                0 => drop(known.delete(&names[name], id, time)),
                1 => drop(known.rewind(&names[name], GroupBegin::Now, id, time)),
                2 => {
                    let changed_at = Timestamp::from_millis(3);
                    drop(known.configure(&names[name], settings(&format!("{id}:2")), changed_at, id, time));
                }
                change => drop(known.set(&names[name], settings(&format!("{id}:{change}")), id, time)),
            }
        }
        let all: Vec<Definition> = nodes.iter().flat_map(|(_, known)| known.all().cloned()).collect();
        for definition in &all {
            nodes[0].1.learn(definition.clone());
        }
        for definition in all.iter().rev() {
            nodes[1].1.learn(definition.clone());
        }
        prop_assert_eq!(&nodes[0].1, &nodes[1].1);
        prop_assert_eq!(nodes[0].1.digest(), nodes[1].1.digest());
    }
}

/// The first releases knew no streams, and may have stored such a definition without its `stream`.
#[test]
fn a_group_of_a_stream_that_is_stored_without_its_stream_works_on_nothing() {
    let (name, a) = (GroupName::new("billing").unwrap(), node("a"));
    let mut of_stream = GroupSettings::of_stream("orders".parse().unwrap());
    (of_stream.stream_id, of_stream.after) = (Some(StreamId(7)), Some(4));
    let mut known = Definitions::default();
    known
        .set(&name, of_stream.clone(), &a, Timestamp::from_millis(1))
        .unwrap();
    let shared = serde_json::to_value(known.get(&name).unwrap()).unwrap();
    assert_eq!(
        shared["settings"]["patterns"],
        serde_json::json!(["$bw:streams:0000000000000007"])
    );
    let read: Definition = serde_json::from_value(shared.clone()).unwrap();
    assert_eq!(read.settings, Some(of_stream.clone()));

    // A node that is updated has the definition as its earlier version has stored it, until another node sends it.
    let mut stored = shared;
    for field in ["stream", "of_stream", "after"] {
        stored["settings"].as_object_mut().unwrap().remove(field);
    }
    let mut updated = Definitions::default();
    updated.learn(serde_json::from_value(stored).unwrap());
    assert_ne!(updated.digest(), known.digest());
    assert!(updated.learn(read));
    assert_eq!(updated.get(&name).unwrap().settings, Some(of_stream.clone()));
    of_stream.stream_id = Some(StreamId(8));
    let refused = known.set(&name, of_stream, &a, Timestamp::from_millis(2)).unwrap_err();
    assert!(
        refused.to_string().contains("works on the stream `orders`"),
        "{refused}"
    );
}
