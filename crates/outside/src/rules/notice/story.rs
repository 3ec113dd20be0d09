//! The link from a page to the story of its host, on the dashboard of a running node.

use bellwether_message::NodeId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::TEST_KEY;
use crate::rules::incident::{Incident, Notice};

/// Begins the line with the link in a text. No line begins with the text of a user.
pub(super) const LABEL: &str = "Story: ";

/// Copies notices, and adds their links. `urls` are those of the running nodes with a team listener.
pub(crate) fn with_stories(notices: &[Notice], urls: &[(NodeId, String)]) -> Vec<Notice> {
    let mut notices = notices.to_vec();
    for Notice { incident, .. } in &mut notices {
        incident.set_story(link(incident, urls));
    }
    notices
}

fn link(incident: &Incident, urls: &[(NodeId, String)]) -> Option<String> {
    let (failing, lead) = (incident.failing_nodes(), incident.lead());
    // A host in trouble may be gone when somebody follows the link. Of the other nodes, all senders take the first, since a
    // browser signs in at each node separately.
    let (_, url) = urls.iter().min_by_key(|(node, _)| failing.contains(&node.as_str()))?;
    let host = encoded(&lead.host);
    let story = format!("{url}/dashboard#story?host={host}");
    Some(match incident.key.starts_with(TEST_KEY) {
        true => story,
        false => format!("{story}&alert={}", encoded(&lead.alert_id)),
    })
}

/// Also encodes `_` and `~`, so that no service finds markup in a link.
fn encoded(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.');

    utf8_percent_encode(text, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use bellwether::alerts::AlertState;
    use bellwether_config::endpoint::Endpoint;
    use bellwether_message::{Severity, Timestamp};
    use serde_json::json;

    use super::*;
    use crate::rules::incident::tests::{RULE, affected, alert};
    use crate::rules::incident::{Event, due};
    use crate::rules::notice::tests::notice;
    use crate::rules::notice::{Rate, Request, page};

    const LINK: &str = "https://web/dashboard#story?host=db-1&alert=9f86";

    fn urls(nodes: &[&str]) -> Vec<(NodeId, String)> {
        nodes
            .iter()
            .map(|node| (NodeId::new(node).unwrap(), format!("https://{node}")))
            .collect()
    }

    #[test]
    fn a_link_avoids_the_failing_host_and_has_no_markup() {
        let mut incident = notice(Event::Trigger).incident;
        assert_eq!(link(&incident, &[]), None);
        assert_eq!(link(&incident, &urls(&["db-1", "web", "zoo"])).unwrap(), LINK);
        incident.id = "a&b_<@ä\n".to_owned();
        assert_eq!(
            link(&incident, &urls(&["db-1"])).unwrap(),
            "https://db-1/dashboard#story?host=db-1&alert=a%26b%5F%3C%40%C3%A4%0A"
        );
    }

    #[test]
    fn an_update_links_to_the_story_of_its_further_host() {
        let mut shop = alert("1", Severity::Error, AlertState::Open);
        shop.key = "service_health_failure:shop".to_owned();
        let known = [due(std::slice::from_ref(&shop), &[], RULE).remove(0).incident];
        shop.nodes.push(affected("db-2", false));
        let mut update = Notice::new(Event::Trigger, known[0].clone());
        let further = json!({"$bw:failing": ["db-1", "db-2"], "$bw:updated": true});
        update.incident.context.extend(further.as_object().unwrap().clone());
        let sent = with_stories(&[update.with_lead(&known, |_| vec![shop.clone()])], &urls(&["web"]));
        let text = page::text(&sent, 2000, str::to_owned);
        assert!(
            text.ends_with("\nStory: https://web/dashboard#story?host=db-2&alert=1"),
            "{text}"
        );
    }

    #[test]
    fn each_page_of_a_full_request_has_its_link_at_every_service() {
        let mut long = notice(Event::Trigger);
        long.incident.title = "x".repeat(300);
        long.incident.context.insert("dump".to_owned(), "y".repeat(9000).into());
        let (url, plain) = ("https://s.test/x", format!("Story: {LINK}"));
        for (fields, expected) in [
            (json!({"kind": "pagerduty"}), format!(r#""href":"{LINK}""#)),
            (
                json!({"kind": "alertmanager", "url": url}),
                format!(r#""generatorURL":"{LINK}""#),
            ),
            (
                json!({"kind": "slack", "url": url}),
                format!("Story: <{}>", LINK.replace('&', "&amp;")),
            ),
            (json!({"kind": "teams", "url": url}), format!(r#""url":"{LINK}""#)),
            (json!({"kind": "slack", "url": "https://s.test/hooks/x"}), plain.clone()),
            (json!({"kind": "ntfy", "url": url}), plain.clone()),
            (json!({"kind": "telegram", "to": ["1"]}), plain.clone()),
            (json!({"kind": "discord", "url": url}), plain.clone()),
            (
                json!({"kind": "email", "url": "smtp://m.test", "from": "a@b.test", "to": ["c@b.test"]}),
                plain,
            ),
        ] {
            let endpoint: Endpoint = serde_json::from_value(fields.clone()).unwrap();
            let notices = with_stories(&vec![long.clone(); Rate::of(&endpoint).notices], &urls(&["web"]));
            let request = Request::of(&endpoint, "lab", &notices, 1, Timestamp::from_millis(0)).unwrap();
            // A mail is quoted-printable.
            let body = String::from_utf8(request.body)
                .unwrap()
                .replace("=\r\n", "")
                .replace("=3D", "=");
            assert_eq!(body.matches(&expected).count(), notices.len(), "{fields}");
            assert!(!body.contains("$bw:"), "{fields}");
            let is_opened_by_tap = request.headers.contains(&("x-click", LINK.to_owned()));
            assert_eq!(is_opened_by_tap, fields["kind"] == "ntfy");
        }
    }
}
