//! Whether two patterns can match the same topic.

use crate::Pattern;

/// Whether there is a topic that both patterns match.
pub fn overlap(one: &Pattern, other: &Pattern) -> bool {
    let (mut one, mut other) = (one.levels().peekable(), other.levels().peekable());
    loop {
        let (Some(left), Some(right)) = (one.next(), other.next()) else {
            // Only one pattern has ended, so they match topics of different lengths. Patterns that end at the same
            // level are handled below.
            return false;
        };
        let (ends_left, ends_right) = (one.peek().is_none(), other.peek().is_none());
        // A last `*` matches all further levels, and every level of a pattern matches some word.
        if ends_left && left == "*" || ends_right && right == "*" {
            return true;
        }
        let is_wildcard = |level| matches!(level, "*" | "+");
        if left != right && !is_wildcard(left) && !is_wildcard(right) {
            return false;
        }
        if ends_left && ends_right {
            return true;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pattern(text: &str) -> Pattern {
        Pattern::new(text).unwrap()
    }

    #[test]
    fn patterns_overlap_if_a_topic_matches_both() {
        for (one, other, expected) in [
            ("a", "a", true),
            ("a", "b", false),
            ("a:*", "a", false),
            ("a:*", "a:b:c", true),
            ("a:+", "a:b:c", false),
            ("+:b", "a:*", true),
            ("*:b", "a:c", false),
            ("*", "x:y:z", true),
            ("a:*:c", "a:b:*", true),
            ("a:*:c", "a:b", false),
        ] {
            assert_eq!(overlap(&pattern(one), &pattern(other)), expected, "{one} {other}");
            assert_eq!(overlap(&pattern(other), &pattern(one)), expected, "{other} {one}");
        }
    }

    proptest! {
        #[test]
        fn it_agrees_with_all_short_topics(
            one in prop::collection::vec("[ab*+]", 1..4),
            other in prop::collection::vec("[ab*+]", 1..4),
        ) {
            let (one, other) = (pattern(&one.join(":")), pattern(&other.join(":")));
            // Patterns of three levels or fewer that overlap do so in a topic of this length.
            let mut topics: Vec<String> = vec!["a".into(), "b".into()];
            let mut all = topics.clone();
            for _ in 1..4 {
                topics = topics.iter().flat_map(|topic| ["a", "b"].map(|level| format!("{topic}:{level}"))).collect();
                all.extend(topics.iter().cloned());
            }
            let found = all.iter().any(|topic| one.matches(topic) && other.matches(topic));
            prop_assert_eq!(overlap(&one, &other), found, "{} {}", one, other);
        }
    }
}
