use proptest::prelude::*;

use super::*;

/// One invalid frame per line; the file's first lines describe the format.
const BAD_FRAMES: &str = include_str!("bad_frames.txt");

fn from_hex(digits: &str) -> Vec<u8> {
    let pairs = digits.as_bytes().chunks(2);
    let pairs = pairs.map(|pair| std::str::from_utf8(pair).unwrap());
    pairs.map(|pair| u8::from_str_radix(pair, 16).unwrap()).collect()
}

#[test]
fn an_invalid_frame_is_refused_with_the_reason() {
    let mut count = 0;
    for line in BAD_FRAMES.lines().filter(|line| !line.starts_with('#')) {
        let [kind, words, given] = line.split('\t').collect::<Vec<_>>().try_into().unwrap();
        let given: String = serde_json::from_str(given).unwrap();
        let refused = match kind {
            "text" => ClientFrame::from_text(&given).map(|frame| format!("{frame:?}")),
            "binary" => ClientFrame::from_binary(&from_hex(&given)).map(|frame| format!("{frame:?}")),
            other => panic!("{other}"),
        };
        let err = refused.expect_err(line).to_string();
        assert!(err.contains(words), "{line}\n{err}");
        assert!(err.len() < 500 && !err.chars().any(char::is_control), "{line}\n{err}");
        count += 1;
    }
    assert!(count >= 200, "{count}");
}

#[test]
fn a_text_frame_is_parsed_without_copying() {
    let read =
        ClientFrame::from_text(r#" [ "3" , null, "events:a", "p\u00e4ng" , {"n": 1.0} , 7, {"x":[]} ] "#).unwrap();
    assert_eq!((read.join_ref.as_deref(), read.reference.as_deref()), (Some("3"), None));
    assert_eq!((&*read.topic, &*read.event), ("events:a", "päng"));
    assert_eq!(read.payload, Payload::Json(r#"{"n": 1.0}"#));
    assert!(matches!(read.topic, Cow::Borrowed(_)));
    let longest = "x".repeat(MAX_TEXT_BYTES);
    let frame = format!(r#"["{longest}","{longest}","{longest}","{longest}",null]"#);
    assert_eq!(ClientFrame::from_text(&frame).unwrap().topic, longest);
}

#[test]
fn a_deeply_nested_payload_is_parsed() {
    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    let frame = format!(r#"["1","1","t","e",{deep},{deep}]"#);
    assert_eq!(ClientFrame::from_text(&frame).unwrap().payload, Payload::Json(&deep));
}

#[test]
fn a_binary_frame_is_parsed_without_copying() {
    let read = ClientFrame::from_binary(b"\x00\x01\x02\x03\x01122abce\x00\xff").unwrap();
    assert_eq!(
        (read.join_ref.as_deref(), read.reference.as_deref()),
        (Some("1"), Some("22"))
    );
    assert_eq!((&*read.topic, &*read.event), ("abc", "e"));
    assert_eq!(read.payload, Payload::Bytes(b"\x00\xff"));
    let empty = ClientFrame::from_binary(&[0; 5]).unwrap();
    assert_eq!((empty.join_ref, empty.reference), (None, None));
    assert_eq!((&*empty.topic, empty.payload), ("", Payload::Bytes(b"")));
}

#[test]
fn frames_are_written_in_the_format_of_serializer_v2() {
    let response = Ok(r#"{"id":1}"#);
    let text = r#"["3","7","events:a","phx_reply",{"status":"ok","response":{"id":1}}]"#;
    assert_eq!(
        reply(Some("3"), Some("7"), "events:a", response),
        Message::Text(text.into())
    );
    let text = r#"["3",null,"events:a","p\"",{}]"#;
    let written = text_frame(Some("3"), None, "events:a", "p\"", "{}");
    assert_eq!(written, Message::Text(text.into()));
    let bytes = b"\x00\x01\x08\x043events:amade\x00\xff".to_vec();
    let written = binary_frame(&["3", "events:a", "made"], b"\x00\xff");
    assert_eq!(written, Some(Message::Binary(bytes)));
    assert_eq!(binary_frame(&["", &"x".repeat(256), "e"], b""), None);
}

fn any_text() -> impl Strategy<Value = String> {
    prop_oneof![
        ".{0,40}",
        "\\PC{0,60}",
        Just("x".repeat(MAX_TEXT_BYTES)),
        Just(String::new())
    ]
    .prop_filter("as long as it may be", |text| text.len() <= MAX_TEXT_BYTES)
}

fn any_json() -> impl Strategy<Value = String> {
    let samples = [
        "null",
        "-1.50",
        r#""\u00e4 \"]\"""#,
        "[]",
        r#"{"a": [1, {"b,": null}]}"#,
    ];
    prop::sample::select(samples.map(str::to_owned).to_vec())
}

proptest! {
    #[test]
    fn a_written_text_frame_is_parsed_unchanged(
        join_ref in prop::option::of(any_text()),
        reference in prop::option::of(any_text()),
        topic in any_text(),
        event in any_text(),
        payload in any_json(),
    ) {
        let frame = ClientFrame {
            join_ref: join_ref.as_deref().map(Cow::Borrowed),
            reference: reference.as_deref().map(Cow::Borrowed),
            topic: topic.as_str().into(),
            event: event.as_str().into(),
            payload: Payload::Json(&payload),
        };
        let Some(Message::Text(written)) = frame.write() else {
            panic!("{frame:?}");
        };
        prop_assert_eq!(ClientFrame::from_text(&written).unwrap(), frame);
    }

    #[test]
    fn a_written_binary_frame_is_parsed_unchanged(
        join_ref in any_text(),
        reference in any_text(),
        topic in any_text(),
        event in any_text(),
        data: Vec<u8>,
    ) {
        let frame = ClientFrame {
            join_ref: Some(join_ref.as_str()).filter(|text| !text.is_empty()).map(Cow::Borrowed),
            reference: Some(reference.as_str()).filter(|text| !text.is_empty()).map(Cow::Borrowed),
            topic: topic.as_str().into(),
            event: event.as_str().into(),
            payload: Payload::Bytes(&data),
        };
        let Some(Message::Binary(written)) = frame.write() else {
            panic!("{frame:?}");
        };
        prop_assert_eq!(ClientFrame::from_binary(&written).unwrap(), frame);
    }

    #[test]
    fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
        check(&bytes);
    }

    #[test]
    fn bytes_with_the_header_of_a_frame_do_no_harm(lengths: [u8; 4], data in prop::collection::vec(any::<u8>(), 0..1100)) {
        let bytes = [&[0][..], &lengths, &data].concat();
        check(&bytes);
    }

    #[test]
    fn text_similar_to_a_frame_does_no_harm(
        elements in prop::collection::vec(prop_oneof![any_json(), Just("null".to_owned()), Just(r#""1""#.to_owned())], 0..7),
        at: prop::sample::Index,
        with in prop::option::of(any::<u8>()),
    ) {
        let mut bytes = format!("[{}]", elements.join(",")).into_bytes();
        check(&bytes);
        let at = at.index(bytes.len());
        match with {
            Some(byte) => bytes[at] = byte,
            None => bytes.truncate(at),
        }
        check(&bytes);
    }
}
