use proptest::prelude::*;

use super::*;

/// Handles a text frame that is answered with one other.
fn answer(channels: &mut Channels, frame: &str) -> String {
    let [answer] = <[String; 1]>::try_from(on(channels, frame)).unwrap();
    answer
}

/// Handles a text frame and names its effects: `subscribe 0 a`, `unsubscribe 0`, `publish made`, or the frame written.
fn on(channels: &mut Channels, frame: &str) -> Vec<String> {
    let frame = ClientFrame::from_text(frame).unwrap();
    channels.on_frame(frame).iter().map(describe).collect()
}

fn describe(effect: &Effect<'_>) -> String {
    match effect {
        Effect::Write(Message::Text(text)) => text.clone(),
        Effect::Write(_) => panic!("{effect:?}"),
        Effect::Subscribe { channel, topic, .. } => format!("subscribe {} {}", channel.0, topic.pattern),
        Effect::Unsubscribe(channel) => format!("unsubscribe {}", channel.0),
        Effect::Publish { event, .. } => format!("publish {event}"),
    }
}

fn sent(frame: Option<Message>) -> String {
    match frame {
        Some(Message::Text(text)) => text.clone(),
        other => panic!("{other:?}"),
    }
}

fn made() -> ChannelEvent<'static> {
    ChannelEvent::Json {
        event: "made",
        payload: "{}".to_owned(),
    }
}

/// The channel `events:a`, joined with the ref 1 and live.
fn joined() -> Channels {
    let mut channels = Channels::default();
    assert_eq!(
        on(&mut channels, r#"["1","1","events:a","phx_join",{}]"#),
        ["subscribe 0 a"]
    );
    let answer = sent(channels.joined(ChannelId(0), r#"{"cursor":"x"}"#));
    assert_eq!(
        answer,
        r#"["1","1","events:a","phx_reply",{"status":"ok","response":{"cursor":"x"}}]"#
    );
    channels
}

#[test]
fn heartbeats_are_answered_only_on_the_phoenix_topic() {
    let mut channels = Channels::default();
    assert_eq!(
        on(&mut channels, r#"[null,"10","phoenix","heartbeat",{}]"#),
        [r#"[null,"10","phoenix","phx_reply",{"status":"ok","response":{}}]"#]
    );
    let refused = answer(&mut channels, r#"[null,"11","phoenix","other",{}]"#);
    assert!(refused.contains("unmatched topic"), "{refused}");
    let refused = answer(&mut channels, r#"["1","1","phoenix","phx_join",{}]"#);
    assert!(refused.contains("unmatched topic"), "{refused}");
}

#[test]
fn a_join_is_answered_once_and_its_events_carry_its_ref() {
    let mut channels = joined();
    assert_eq!(channels.joined(ChannelId(0), "{}"), None);
    assert_eq!(
        sent(channels.push(ChannelId(0), &made())),
        r#"["1",null,"events:a","made",{}]"#
    );
    let (event, data) = ("made", b"x".to_vec());
    assert_eq!(
        channels.push(ChannelId(0), &ChannelEvent::Bytes { event, data }),
        Some(Message::Binary(b"\x00\x01\x08\x041events:amadex".to_vec()))
    );
    assert_eq!(channels.push(ChannelId(1), &made()), None);
}

#[test]
fn frames_repeat_the_topic_as_the_client_wrote_it() {
    let mut channels = Channels::default();
    assert_eq!(
        on(
            &mut channels,
            r#"["1","1","ex_esdb_health:cluster_health","phx_join",{}]"#
        ),
        ["subscribe 0 cluster_health"]
    );
    let answer = sent(channels.joined(ChannelId(0), "{}"));
    assert!(
        answer.contains(r#""ex_esdb_health:cluster_health","phx_reply""#),
        "{answer}"
    );
}

#[test]
fn a_second_join_of_a_topic_closes_the_first() {
    let mut channels = joined();
    assert_eq!(
        on(&mut channels, r#"["5","5","events:a","phx_join",{}]"#),
        [
            r#"["1","1","events:a","phx_close",{}]"#,
            "unsubscribe 0",
            "subscribe 1 a"
        ]
    );
    assert_eq!(channels.channels.len(), 1);
    // Late results of the first join find no channel.
    assert_eq!(channels.joined(ChannelId(0), "{}"), None);
    assert_eq!(
        channels.refused(ChannelId(0), &Refusal::new(Reason::Internal, "")),
        None
    );
    assert_eq!(channels.push(ChannelId(0), &made()), None);
    assert_eq!(channels.failed(ChannelId(0)), None);
    assert!(sent(channels.joined(ChannelId(1), "{}")).starts_with(r#"["5","5","#));
}

#[test]
fn a_failed_second_join_still_closes_the_first() {
    let mut channels = joined();
    let effects = on(&mut channels, r#"["5","5","events:a","phx_join",{"since":7}]"#);
    assert_eq!(
        effects[..2],
        [r#"["1","1","events:a","phx_close",{}]"#, "unsubscribe 0"]
    );
    assert!(effects[2].contains(r#""reason":"bad_params""#), "{effects:?}");
    assert_eq!(channels.channels.len(), 0);
}

#[test]
fn a_pending_join_can_be_repeated_and_left() {
    let mut channels = Channels::default();
    on(&mut channels, r#"["1","1","events:a","phx_join",{}]"#);
    assert_eq!(
        on(&mut channels, r#"["2","2","events:a","phx_join",{}]"#),
        [
            r#"["1","1","events:a","phx_close",{}]"#,
            "unsubscribe 0",
            "subscribe 1 a"
        ]
    );
    assert_eq!(
        on(&mut channels, r#"["2","3","events:a","phx_leave",{}]"#),
        [
            r#"["2","3","events:a","phx_reply",{"status":"ok","response":{}}]"#,
            r#"["2","2","events:a","phx_close",{}]"#,
            "unsubscribe 1"
        ]
    );
    assert_eq!(channels.channels.len(), 0);
}

#[test]
fn a_frame_of_an_earlier_join_is_ignored_but_one_without_a_join_ref_is_not() {
    let mut channels = joined();
    for stale in [
        r#"["0","9","events:a","made",{}]"#,
        r#"["0","9","events:a","phx_leave",{}]"#,
        r#"["","9","events:a","made",{}]"#,
    ] {
        assert_eq!(on(&mut channels, stale), [""; 0], "{stale}");
    }
    assert_eq!(on(&mut channels, r#"["1","9","events:a","made",{}]"#), ["publish made"]);
    assert_eq!(
        on(&mut channels, r#"[null,"9","events:a","made",{}]"#),
        ["publish made"]
    );
    assert_eq!(on(&mut channels, r#"[null,"9","events:a","phx_leave",{}]"#).len(), 3);
}

#[test]
fn an_unknown_channel_can_be_left_but_not_pushed_to() {
    let mut channels = Channels::default();
    assert_eq!(
        on(&mut channels, r#"["1","2","events:a","phx_leave",{}]"#),
        [r#"["1","2","events:a","phx_reply",{"status":"ok","response":{}}]"#]
    );
    let refused = answer(&mut channels, r#"["1","2","events:a","made",{}]"#);
    assert!(
        refused.starts_with(
            r#"["1","2","events:a","phx_reply",{"status":"error","response":{"reason":"unmatched topic","#
        ),
        "{refused}"
    );
}

#[test]
fn an_unknown_topic_is_refused() {
    let mut channels = Channels::default();
    for topic in ["room:lobby", "events", "", "events::a", "lv:phx-F00"] {
        let frame = format!(r#"["1","1","{topic}","phx_join",{{}}]"#);
        let refused = answer(&mut channels, &frame);
        assert!(
            refused.contains(r#"{"status":"error","response":{"reason":"unmatched topic","#),
            "{refused}"
        );
    }
    assert_eq!(channels.channels.len(), 0);
}

#[test]
fn the_number_of_channels_is_limited() {
    let mut channels = Channels::default();
    for index in 0..MAX_CHANNELS {
        let frame = format!(r#"["{index}","{index}","events:t{index}","phx_join",{{}}]"#);
        assert_eq!(on(&mut channels, &frame), [format!("subscribe {index} t{index}")]);
    }
    let refused = answer(&mut channels, r#"["x","x","events:more","phx_join",{}]"#);
    assert!(refused.contains(r#""reason":"too many channels joined""#), "{refused}");
    // Replacing a channel does not add one.
    assert_eq!(on(&mut channels, r#"["x","x","events:t3","phx_join",{}]"#).len(), 3);
    on(&mut channels, r#"[null,null,"events:t4","phx_leave",{}]"#);
    assert_eq!(
        on(&mut channels, r#"["x","x","events:more","phx_join",{}]"#),
        ["subscribe 101 more"]
    );
    assert_eq!(channels.channels.len(), MAX_CHANNELS);
}

#[test]
fn a_failed_channel_gets_phx_error_and_can_be_joined_again() {
    let mut channels = joined();
    assert_eq!(
        sent(channels.failed(ChannelId(0))),
        r#"["1","1","events:a","phx_error",{}]"#
    );
    assert_eq!(
        on(&mut channels, r#"["2","2","events:a","phx_join",{}]"#),
        ["subscribe 1 a"]
    );
    let refusal = Refusal::new(Reason::Denied, "no");
    assert_eq!(
        sent(channels.refused(ChannelId(1), &refusal)),
        r#"["2","2","events:a","phx_reply",{"status":"error","response":{"reason":"unauthorized","message":"no"}}]"#
    );
    on(&mut channels, r#"["3","3","events:a","phx_join",{}]"#);
    on(&mut channels, r#"["4","4","events:b","phx_join",{}]"#);
    let all: Vec<_> = channels
        .all_failed()
        .into_iter()
        .map(|frame| sent(Some(frame)))
        .collect();
    assert_eq!(
        all,
        [
            r#"["3","3","events:a","phx_error",{}]"#,
            r#"["4","4","events:b","phx_error",{}]"#
        ]
    );
    assert_eq!(channels.channels.len(), 0);
    assert_eq!(on(&mut channels, r#"["3","5","events:a","phx_leave",{}]"#).len(), 1);
}

#[test]
fn a_push_without_a_ref_gets_no_answer() {
    let mut channels = joined();
    let frame = ClientFrame::from_text(r#"["1",null,"events:a","made",{}]"#).unwrap();
    let effects = channels.on_frame(frame);
    let [Effect::Publish { answer, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(answer.reply(Ok("{}")), None);
    assert_eq!(answer.reply(Err(&Refusal::new(Reason::Internal, ""))), None);
}

#[test]
fn the_number_of_waiting_pushes_is_limited() {
    let mut channels = joined();
    for _ in 0..MAX_OUTSTANDING {
        channels.reserve_push().unwrap();
    }
    assert_eq!(channels.reserve_push().unwrap_err().reason(), Reason::Busy);
    channels.release_push();
    channels.reserve_push().unwrap();
}

/// A frame with one of three topics and four refs.
fn any_frame() -> impl Strategy<Value = (String, String, String, String)> {
    let topic = prop::sample::select(vec!["events:a", "events:*", "room:x"]);
    let event = prop::sample::select(vec!["phx_join", "phx_join", "phx_leave", "made", "phx_close"]);
    let join_ref = prop::sample::select(vec!["null", "\"1\"", "\"2\"", "\"3\""]);
    let reference = prop::sample::select(vec!["null", "\"1\"", "\"2\"", "\"3\""]);
    (join_ref, reference, topic, event).prop_map(|(join_ref, reference, topic, event)| {
        (
            join_ref.to_owned(),
            reference.to_owned(),
            topic.to_owned(),
            event.to_owned(),
        )
    })
}

proptest! {
    /// The begun and not yet ended subscriptions are exactly the channels: one per topic, each begun and ended once.
    #[test]
    fn subscriptions_match_the_joined_channels(
        frames in prop::collection::vec((any_frame(), any::<Option<bool>>()), 0..60),
    ) {
        let mut channels = Channels::default();
        let mut open: BTreeMap<ChannelId, String> = BTreeMap::new();
        let mut begun = 0;
        for ((join_ref, reference, topic, event), outcome) in frames {
            let frame = format!(r#"[{join_ref},{reference},"{topic}","{event}",{{}}]"#);
            for effect in channels.on_frame(ClientFrame::from_text(&frame).unwrap()) {
                match effect {
                    Effect::Subscribe { channel, topic: parsed_topic, .. } => {
                        prop_assert_eq!(channel, ChannelId(begun));
                        begun += 1;
                        prop_assert_eq!(format!("events:{}", parsed_topic.pattern), topic.clone());
                        prop_assert_eq!(open.insert(channel, topic.clone()), None);
                    }
                    Effect::Unsubscribe(channel) => prop_assert!(open.remove(&channel).is_some()),
                    Effect::Publish { topic: parsed_topic, .. } => {
                        let is_open = open.values().any(|open| *open == format!("events:{}", parsed_topic.pattern));
                        prop_assert!(is_open);
                    }
                    Effect::Write(_) => {}
                }
            }
            let last = open.keys().next_back().copied();
            match (outcome, last) {
                (Some(true), Some(channel)) => {
                    let _ = channels.joined(channel, "{}");
                    prop_assert!(channels.push(channel, &made()).is_some());
                }
                (Some(false), Some(channel)) => {
                    prop_assert!(channels.failed(channel).is_some());
                    open.remove(&channel);
                }
                _ => {}
            }
            prop_assert_eq!(channels.channels.len(), open.len());
            let mut topics: Vec<_> = open.values().collect();
            topics.sort();
            topics.dedup();
            prop_assert_eq!(topics.len(), open.len());
        }
    }
}
