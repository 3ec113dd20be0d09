use bellwether_message::{ContentType, Draft, Envelope, Instance, Sealer, Timestamp, Topic};

use super::*;
use crate::control;
use crate::testing::source;

const ARRIVAL: i64 = 1_800_000_000_000;

fn message(payload: impl AsRef<[u8]>) -> Envelope {
    let sealer = Sealer::new("c", None, source("a", 1).into(), Instance::Logging);
    let draft = Draft::new(Topic::new("t").unwrap(), "e").payload(ContentType::Bytes, payload.as_ref().to_vec());
    sealer.seal_one(&draft, 1, Timestamp::from_millis(ARRIVAL)).unwrap()
}

fn filter(set: impl FnOnce(&mut Query)) -> Filter {
    let mut query = Query::default();
    set(&mut query);
    Filter::new(&query)
}

#[test]
fn a_text_is_found_however_the_record_encodes_it() {
    for (text, payload, expected) in [
        ("disk full", &br#"{"message":"Disk FULL"}"#[..], true),
        ("Disk full", br#"{"message":"Disk FULL"}"#, false),
        ("i/o error", br#"{"message":"I\/O error"}"#, true),
        ("a<b", br#"{"message":"a\u003cb"}"#, true),
        ("müller", br#"{"message":"M\u00dcLLER"}"#, true),
        ("ller", b"M\xfcller", true),
        ("ü", b"M\xfcller", false),
        ("no disk", b"no \x1b[31mdisk", true),
        ("no disk", br#"{"msg":"no \u001B[31mdisk"}"#, true),
        ("ok", br#"{"MESSAGE":[111,107]}"#, true),
        ("404", br#"{"msg":"done","http":{"status":404}}"#, true),
        ("404", br#"{"msg":"done","time":1795258674404,"_PID":"404"}"#, false),
        ("shop", br#"{"message":"done","service":"shop"}"#, true),
        ("message", br#"{"message":"done"}"#, false),
        ("error", br#"{"message":"done","level":"error"}"#, false),
    ] {
        let filter = filter(|query| query.text = text.to_owned());
        assert_eq!(
            filter.matches(&message(payload)),
            expected,
            "{text} in {}",
            String::from_utf8_lossy(payload)
        );
    }
}

#[test]
fn parts_of_values_and_pairs_are_found_and_shown_but_no_names() {
    let wrapped = r#"{"PRIORITY":"6","_PID":"77","MESSAGE":"level=warn msg=failed status=503 path=/pay"}"#;
    for (text, payload, expected) in [
        ("404", r#"{"msg":"done","id":"9f404c"}"#, Some("id=9f404c")),
        (
            "http.status=503",
            r#"{"msg":"done","http":{"status":503}}"#,
            Some("http.status=503"),
        ),
        ("status=503", wrapped, Some("status=503")),
        ("503 path=", wrapped, Some("level=warn msg=failed status=503 path=/pay")),
        ("status", wrapped, None),
        ("_PID=77", wrapped, None),
    ] {
        for filter in [
            filter(|query| query.text = text.into()),
            filter(|query| query.regex = text.into()),
        ] {
            let message = message(payload);
            assert_eq!(filter.matches(&message), expected.is_some(), "{text}");
            assert_eq!(filter.record_of(&(&message).into()).matched.as_deref(), expected);
        }
    }
}

#[test]
fn a_regular_expression_is_bounded_and_capitals_make_it_case_sensitive() {
    let finds = |regex: &str| filter(|query| query.regex = regex.into()).matches(&message("Login FAILED for root"));
    assert_eq!(
        ["refused|failed", r"^login \S+", "Failed", "^root"].map(finds),
        [true, true, false, false]
    );
    for (regex, words) in [
        ("a(", "unclosed group"),
        ("(a{999}){999}", "too large"),
        ("", "1 to 512"),
    ] {
        assert!(Query::check_regex(regex).unwrap_err().contains(words), "{regex}");
    }
}

#[test]
fn a_block_is_skipped_only_without_a_match() {
    let messages = [
        message(format!("level=error app=db time={}", ARRIVAL - 100)),
        message("level=info app=shop-web"),
    ];
    let mut block = BlockSummary::default();
    messages.iter().for_each(|message| _ = block.add(message));
    assert_eq!(BlockSummary::decode(&block.encode()).as_ref(), Some(&block));
    assert_eq!(BlockSummary::decode(&[&[0], &block.encode()[1..]].concat()), None);
    let of = |service: &str, level: &str| {
        filter(|query| (query.services, query.severity) = (vec![service.into()], level.into()))
    };
    let until = |end, by_own_time| filter(|query| (query.until, query.by_own_time) = (Some(end), by_own_time));
    for (filter, expected) in [
        (of("DB", "error"), true),
        (of("shop-*", ""), true),
        (of("shop-*", "error"), false),
        (of("mail", ""), false),
        (filter(|query| query.severity = "critical".into()), false),
        (until(ARRIVAL - 99, true), true),
        (until(ARRIVAL - 100, true), false),
        (until(ARRIVAL, false), false),
        (filter(|query| query.since = Some(ARRIVAL)), true),
        (filter(|query| query.since = Some(ARRIVAL + 1)), false),
    ] {
        let has_match = messages.iter().any(|message| filter.matches(message));
        assert_eq!(
            (filter.may_match(&block), has_match),
            (expected, expected),
            "{filter:?}"
        );
    }
    (0..1_000).for_each(|number| _ = block.add(&message(format!("app=job-{number}"))));
    assert!(block.encode().len() < 4_200 && of("job-999", "").may_match(&block));
}

#[test]
fn a_query_has_the_bytes_that_0_9_0_reads_and_writes() {
    let query = Query {
        text: "a".to_owned(),
        until: Some(5),
        last: Some(3),
        by_own_time: true,
        ..Query::default()
    };
    let sent = AppendedQuery(Some(Box::new(query.clone())));
    let bytes = control::encode(&sent).unwrap();
    assert_eq!(bytes, control::encode(&([0_u8; 7], &query, false)).unwrap());

    // A node of 0.9.0 repeats some of the conditions in the preamble.
    let preamble: Preamble = (vec!["b".into()], vec![], "".into(), "".into(), Some(5), Some(3), true);
    let bytes = control::encode(&(preamble, &query, false)).unwrap();
    assert_eq!(control::decode(&bytes[4..]), Some(sent));
}
