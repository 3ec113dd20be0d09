use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::{Confirm, Instance};

fn run_of(number: u32, payloads: &[Vec<u8>]) -> RunBuilder {
    let mut draft = Draft::new(Topic::new("orders:new").unwrap(), "placed").correlation_id("cart-1");
    draft.headers.push("Trace", "17").unwrap();
    let options = RunOptions {
        confirm: Some(Confirm::Peers(2)),
        ..RunOptions::default()
    };
    let mut template = Vec::new();
    write_template(9, Instance::Audit, options, &draft, &mut template);
    let mut run = RunBuilder::new(5, number, &template, &payloads[0]);
    payloads[1..].iter().for_each(|payload| run.push(payload));
    assert!(run.has_template(&template) && !run.has_template(&template[1..]));
    run
}

fn payloads() -> impl Strategy<Value = Vec<Vec<u8>>> {
    prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 1..=MAX_RUN_MESSAGES)
}

#[test]
fn a_run_beyond_its_limits_is_malformed() {
    let decodes = |run: RunBuilder| Run::take_from(&mut run.as_bytes()).is_ok();
    assert!(decodes(run_of(0, &vec![vec![]; MAX_RUN_MESSAGES])));
    assert!(!decodes(run_of(0, &vec![vec![]; MAX_RUN_MESSAGES + 1])));
    assert!(decodes(run_of(u32::MAX, &[vec![]])));
    assert!(!decodes(run_of(u32::MAX, &[vec![], vec![]])));
    let mut all_skipped = run_of(0, &[vec![]]);
    all_skipped.repeat(1, None);
    assert!(!decodes(all_skipped));
}

#[test]
fn answers_survive_their_encoding() {
    let answers = [(0, 1, 7), (u32::MAX, 64, u64::MAX)].map(|(number, count, seq)| Answer { number, count, seq });
    let mut frame = Vec::new();
    answers.iter().for_each(|answer| write_answer(*answer, &mut frame));
    let Ok(NodeFrame::Answers(decoded)) = NodeFrame::decode(&frame) else {
        panic!("these are answers");
    };
    assert_eq!(Vec::from_iter(decoded), answers);
    assert!(NodeFrame::decode(&frame[..frame.len() - 1]).is_err());
}

proptest! {
    #[test]
    fn a_repeated_run_has_the_rest_of_its_messages(payloads in payloads(), skip in any::<prop::sample::Index>()) {
        let skip = skip.index(payloads.len());
        let mut built = run_of(100, &payloads);
        built.repeat(skip as u8, Some(Duration::ZERO));
        let frame = [built.as_bytes(), b"next"].concat();
        let mut rest = &frame[..];
        let run = Run::take_from(&mut rest).unwrap();
        prop_assert_eq!(rest, b"next");
        prop_assert_eq!((run.lane, run.series, run.number), (9, 5, 100 + skip as u32));
        prop_assert_eq!((run.instance, run.options.confirm), (Instance::Audit, Some(Confirm::Peers(2))));
        prop_assert_eq!(run.first_attempt, Some(Duration::from_millis(1)));
        prop_assert_eq!(Vec::from_iter(run.payloads), &payloads[skip..]);
        let mut draft = blank_draft();
        run.head.try_copy_to(&mut draft).unwrap();
        prop_assert_eq!((draft.topic.as_str(), &*draft.event), ("orders:new", "placed"));
        prop_assert_eq!(draft.headers.view().get("Trace"), Some("17"));
    }

    #[test]
    fn a_damaged_frame_never_panics(payloads in payloads(), at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut frame = run_of(0, &payloads).as_bytes().to_vec();
        let at = at.index(frame.len());
        prop_assert!(Run::take_from(&mut &frame[..at]).is_err());
        frame[at] = byte;
        check_frame(&frame);
        check_frame(&[&[MESSAGES, 0, 1], &frame[at..]].concat());
    }
}
