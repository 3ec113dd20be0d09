//! The messages that the demo publishes, as a small shop would.

use bellwether::{Draft, Instance, Topic};

/// Instance, topic, event and payload of each message, after which they repeat. Words in capitals are replaced.
const MESSAGES: [&str; 5] = [
    r#"events orders:eu:new order_placed {"order":ORDER,"total":"PERCENT.90","currency":"EUR"}"#,
    r#"events orders:eu:paid order_paid {"order":ORDER,"by":"card"}"#,
    r#"health component_health:checkout component_health_updated {"component":"checkout","status":"healthy","load":0.PERCENT}"#,
    "events orders:eu:note order_note leave it with a neighbour",
    r#"events orders:eu:shipped order_shipped {"order":ORDER,"parcels":2}"#,
];

/// The message with this number.
pub(super) fn message(number: usize) -> (Instance, Draft) {
    let (order, percent) = (1000 + number / MESSAGES.len(), 80 + number % 15);
    let text = MESSAGES[number % MESSAGES.len()]
        .replace("ORDER", &order.to_string())
        .replace("PERCENT", &percent.to_string());
    let [instance, topic, event, payload] = text.splitn(4, ' ').collect::<Vec<_>>()[..] else {
        unreachable!("each message has four parts")
    };
    let instance: Instance = instance.parse().expect("the demo's instances are valid");
    let draft = Draft::new(
        Topic::new(topic).expect("the demo's topics are valid"),
        event.to_owned(),
    );
    let draft = match payload.starts_with('{') {
        true => draft.json(payload),
        false => draft.text(payload),
    };
    let draft = match instance {
        Instance::Events => draft.correlation_id(format!("order-{order}")),
        _ => draft,
    };
    (instance, draft)
}

#[cfg(test)]
mod tests {
    use bellwether::Pattern;

    use super::super::SUBSCRIPTIONS;
    use super::*;

    #[test]
    fn every_message_is_valid_and_matches_one_subscription() {
        for number in 0..3 * MESSAGES.len() {
            let (instance, draft) = message(number);
            draft.check(1024).unwrap();
            if draft.content_type.is_json() {
                serde_json::from_slice::<serde_json::Value>(&draft.payload).unwrap();
            }
            let wanted = SUBSCRIPTIONS.iter().filter(|(wanted, pattern)| {
                *wanted == instance && Pattern::new(pattern).unwrap().matches(draft.topic.as_str())
            });
            assert_eq!(wanted.count(), 1, "{}", draft.topic);
        }
    }
}
