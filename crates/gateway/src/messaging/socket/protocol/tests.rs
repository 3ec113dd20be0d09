use bellwether_delivery::PublishOptions;
use proptest::prelude::*;
use serde_json::json;

use super::*;

/// Invalid frames, one per line: the expected error code, a tab, the frame.
const BAD_FRAMES: &str = include_str!("bad_frames.txt");

impl ProtocolState {
    fn may_deliver(&self, id: &str) -> bool {
        self.credit(id) > 0
    }
}

fn subscribe(id: &str, credit: Option<u32>) -> String {
    json!({"op": "subscribe", "id": id, "patterns": ["events/a:*"], "credit": credit}).to_string()
}

fn reason(state: &mut ProtocolState, frame: &str) -> &'static str {
    state.on_frame(frame).unwrap_err().err.reason().code()
}

#[test]
fn deliveries_are_limited_by_credit() {
    let mut state = ProtocolState::default();
    assert!(matches!(
        state.on_frame(&subscribe("s", Some(1))),
        Ok(ClientFrame::Subscribe(_))
    ));
    assert!(state.may_deliver("s") && !state.may_deliver("t"));
    state.use_credit("s", 1);
    assert!(!state.may_deliver("s"));
    let credit = r#"{"op":"credit","id":"s","n":2}"#;
    assert!(matches!(state.on_frame(credit), Ok(ClientFrame::Credit { .. })));
    state.use_credit("s", 1);
    assert!(state.may_deliver("s"));
    let most = format!(r#"{{"op":"credit","id":"s","n":{MAX_CREDIT}}}"#);
    assert_eq!(reason(&mut state, &most), "bad_field");
    assert!(state.may_deliver("s"), "what was refused changed nothing");
    state.on_frame(&subscribe("free", None)).unwrap();
    state.use_credit("free", 1);
    assert!(state.may_deliver("free"));
    let credit = r#"{"op":"credit","id":"free","n":2}"#;
    assert_eq!(reason(&mut state, credit), "bad_field");
}

#[test]
fn an_id_can_be_reused_after_its_subscription_has_ended() {
    let mut state = ProtocolState::default();
    state.on_frame(&subscribe("s", None)).unwrap();
    assert_eq!(reason(&mut state, &subscribe("s", None)), "bad_id");
    let unsubscribe = r#"{"op":"unsubscribe","id":"s"}"#;
    assert!(matches!(
        state.on_frame(unsubscribe),
        Ok(ClientFrame::Unsubscribe { .. })
    ));
    assert_eq!(reason(&mut state, unsubscribe), "unknown_id");
    state.on_frame(&subscribe("s", None)).unwrap();
    state.remove("s");
    state.on_frame(&subscribe("s", None)).unwrap();
}

#[test]
fn work_shares_the_ids_of_subscriptions() {
    let mut state = ProtocolState::default();
    let work = |id: &str| json!({"op": "work", "id": id, "group": "mail", "capacity": 3}).to_string();
    let done = r#"{"op":"done","id":"w","job":"events/a/1/17#1"}"#;
    assert_eq!(reason(&mut state, done), "unknown_id");
    assert!(matches!(state.on_frame(&work("w")), Ok(ClientFrame::Work(_))));
    assert!(matches!(state.on_frame(done), Ok(ClientFrame::Answer(_))));
    assert_eq!(reason(&mut state, &work("w")), "bad_id");
    assert_eq!(reason(&mut state, &subscribe("w", None)), "bad_id");
    assert_eq!(reason(&mut state, r#"{"op":"credit","id":"w","n":1}"#), "unknown_id");
    let capacity = r#"{"op":"capacity","id":"w","n":0}"#;
    assert!(matches!(
        state.on_frame(capacity),
        Ok(ClientFrame::Capacity { jobs: 0, .. })
    ));
    state.on_frame(r#"{"op":"unsubscribe","id":"w"}"#).unwrap();
    assert_eq!(reason(&mut state, capacity), "unknown_id");
}

#[test]
fn the_number_of_subscriptions_is_limited() {
    let mut state = ProtocolState::default();
    for number in 0..MAX_SUBSCRIPTIONS {
        state.on_frame(&subscribe(&number.to_string(), None)).unwrap();
    }
    assert_eq!(reason(&mut state, &subscribe("one more", None)), "limit_exceeded");
}

#[test]
fn errors_repeat_the_id_or_ref_of_the_request() {
    let mut state = ProtocolState::default();
    let refused = state
        .on_frame(r#"{"op":"subscribe","id":"s","patterns":[]}"#)
        .unwrap_err();
    assert_eq!(refused.request, RequestId::subscription("s"));
    let refused = state.on_frame(r#"{"op":"publish","ref":"7","topic":3}"#).unwrap_err();
    assert_eq!(refused.request, RequestId::reference(Some("7".to_owned())));
    let unknown = r#"{"op":"done","id":"w","ref":"8","job":"events/a/1/17#1"}"#;
    let request = state.on_frame(unknown).unwrap_err().request;
    assert_eq!(
        (
            request.id.as_deref(),
            request.reference.as_deref(),
            request.job.as_deref()
        ),
        (Some("w"), Some("8"), Some("events/a/1/17#1"))
    );
    let long = json!({"op": "ping", "ref": "x".repeat(129)}).to_string();
    let refused = state.on_frame(&long).unwrap_err();
    assert_eq!(
        (refused.request, refused.err.reason().code()),
        (RequestId::default(), "bad_id")
    );
}

/// Each line of the file is refused with the error code before it, and leaves no state behind.
#[test]
fn every_bad_frame_is_refused() {
    let mut mismatches = Vec::new();
    for line in BAD_FRAMES.lines() {
        let (expected, frame) = line.split_once('\t').unwrap_or_else(|| panic!("{line}"));
        let mut state = ProtocolState::default();
        let reason = match state.on_frame(frame) {
            Ok(ClientFrame::Publish(line)) => line
                .into_publication(&PublishOptions::default())
                .err()
                .map(|err| err.reason().code()),
            Ok(_) => None,
            Err(refused) => {
                assert!(refused.err.words().len() < 700, "{}", refused.err.words());
                Some(refused.err.reason().code())
            }
        };
        if reason != Some(expected) {
            mismatches.push(format!("{reason:?}, not {expected}: {frame:.100}"));
        }
        assert!(state.credits.is_empty() && state.workers.is_empty(), "{frame}");
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    assert!(BAD_FRAMES.lines().count() >= 200);
}

/// A valid or invalid frame.
fn frame() -> impl Strategy<Value = String> {
    let id = prop_oneof![Just("a"), Just("b"), Just("c"), Just("")];
    let credit = prop_oneof![Just(None), Just(Some(0)), Just(Some(3)), Just(Some(u32::MAX))];
    prop_oneof![
        (id.clone(), credit).prop_map(|(id, credit)| subscribe(id, credit)),
        (id.clone(), any::<u32>()).prop_map(|(id, n)| json!({"op": "credit", "id": id, "n": n % 5}).to_string()),
        id.clone()
            .prop_map(|id| json!({"op": "unsubscribe", "id": id}).to_string()),
        id.prop_map(|id| json!({"op": "publish", "ref": id, "instance": "events", "topic": "t"}).to_string()),
        Just(r#"{"op":"ping"}"#.to_owned()),
        "[\\[\\]{}\":,a-z0-9\\\\ ]{0,40}",
        any::<String>(),
    ]
}

proptest! {
    /// After any sequence of frames and deliveries, the credit matches a simple model, and nothing panics.
    #[test]
    fn credit_matches_a_simple_model(frames in prop::collection::vec((frame(), "[abc]"), 0..60)) {
        let mut state = ProtocolState::default();
        let mut model: BTreeMap<String, Option<u64>> = BTreeMap::new();
        for (frame, delivered) in frames {
            let fields: serde_json::Value = serde_json::from_str(&frame).unwrap_or_default();
            let id = fields["id"].as_str().unwrap_or_default().to_owned();
            match state.on_frame(&frame) {
                Ok(ClientFrame::Subscribe(subscribe)) => {
                    prop_assert!(model.insert(id, subscribe.credit.map(u64::from)).is_none());
                }
                Ok(ClientFrame::Credit { .. }) => {
                    let credit = model.get_mut(&id).and_then(Option::as_mut);
                    *credit.expect("only what has credit gets more") += fields["n"].as_u64().unwrap();
                }
                Ok(ClientFrame::Unsubscribe { id }) => prop_assert!(model.remove(&id).is_some()),
                _ => {}
            }
            for id in ["a", "b", "c"] {
                let expected = model.get(id).is_some_and(|credit| *credit != Some(0));
                prop_assert_eq!(state.may_deliver(id), expected);
            }
            if state.may_deliver(&delivered) {
                state.use_credit(&delivered, 1);
                if let Some(Some(credit)) = model.get_mut(&delivered) {
                    *credit -= 1;
                }
            }
        }
    }
}
