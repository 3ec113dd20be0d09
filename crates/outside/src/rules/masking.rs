//! Masks the credentials in what a page quotes. Checks, jobs and logs print them, and pages go to other companies and to phones.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use serde_json::{Map, Value};

use crate::rules::incident::Notice;

const MASK: &str = "***";
/// The ends of names that only passwords have.
const PASSWORDS: &str = "password|passwd|passphrase|api[_-]?key|authorization";
/// The ends of names that also begin a sentence, as in `invalid token: it has expired`.
const FURTHER_SECRETS: &str =
    "pass|pwd|secret|token|credentials?|(?:access|account|private|secret)[_-]?key|secret_key_base";

/// A user and a password in a URL. Programs do not escape `/` and `@` in the password, and a long text may be cut before its `@`.
static IN_URL: LazyLock<Regex> =
    LazyLock::new(|| regex(r#"://(?:[^\s/@:"\[]*:(?<password>[^\s"]*)(?<end>@|…)|[^\s/?"]+(?<at>@))"#));
/// A name with its separator, and then the value.
static NAMED: LazyLock<Regex> = LazyLock::new(|| {
    let any = format!("(?:{PASSWORDS}|{FURTHER_SECRETS})");
    let names = [
        format!(r"{any}\s?=>?\s?"),
        format!(r#"{any}\\?["']\s?(?::|=>)\s?"#),
        format!(r"(?:{PASSWORDS}):\s"),
        format!(r"\B--[\w-]*{any}\s"),
    ];
    // Quoted logs are masked twice.
    let value = r#"(?:bearer\s|basic\s)?(?:\*{3}|"(?:[^"\\]|\\.)*"?|'[^']*'?|\S+)"#;
    regex(&format!("(?i)(?<name>{}){value}", names.join("|")))
});
static FIELD: LazyLock<Regex> = LazyLock::new(|| regex(&format!("(?i)(?:{PASSWORDS})$")));

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the tests use each of these patterns")
}

/// A text without the credentials in its URLs, and without the values of names such as `password`.
pub fn masked(text: &str) -> String {
    let text = IN_URL.replace_all(text, |found: &Captures<'_>| {
        let end = found.name("end").or(found.name("at")).map_or("", |end| end.as_str());
        match found.name("password").is_some_and(|it| begins_with_port(it.as_str())) {
            true => found.get_match().as_str().to_owned(),
            false => format!("://{MASK}{end}"),
        }
    });
    NAMED.replace_all(&text, format!("${{name}}{MASK}")).into_owned()
}

/// Whether what follows the first colon is a port and a path, as in `http://shop:8080/users/@ann`, and holds no further URL.
fn begins_with_port(text: &str) -> bool {
    let is_port = |digits: &str| digits.parse::<u16>().is_ok();
    text.split_once('/')
        .is_some_and(|(port, path)| is_port(port) && !path.contains("://"))
}

impl Notice {
    /// The copy that leaves the mesh.
    pub(crate) fn masked(&self) -> Self {
        let mut copy = self.clone();
        copy.incident.title = masked(&self.incident.title);
        copy.incident.acknowledged_by = self.incident.acknowledged_by.as_deref().map(masked);
        mask_fields(&mut copy.incident.context);
        copy
    }
}

fn mask_fields(fields: &mut Map<String, Value>) {
    for (name, value) in fields {
        match FIELD.is_match(name) {
            true => *value = MASK.into(),
            false => mask_value(value),
        }
    }
}

fn mask_value(value: &mut Value) {
    match value {
        Value::String(text) => *text = masked(text),
        Value::Array(items) => items.iter_mut().for_each(mask_value),
        Value::Object(fields) => mask_fields(fields),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use bellwether_config::endpoint::{Endpoint, Kind, Secret};
    use bellwether_message::Timestamp;
    use serde_json::json;

    use super::*;
    use crate::rules::incident::Event;
    use crate::rules::notice::Request;
    use crate::rules::notice::tests::notice;

    #[test]
    fn credentials_are_masked() {
        for (text, expected) in [
            (
                "to postgres://app:hunter2@db/shop failed",
                "to postgres://***@db/shop failed",
            ),
            ("redis://:hunter2@cache:6379", "redis://***@cache:6379"),
            ("amqp://app:hun@ter/2@queue", "amqp://***@queue"),
            ("amqp://app:12345@queue/", "amqp://***@queue/"),
            ("https://hunter2@git.example.com/a", "https://***@git.example.com/a"),
            ("mysql://app:hunt…", "mysql://***…"),
            ("http://proxy:3128/?to=ftp://a:hunter2@b", "http://***@b"),
            ("host=db password=hunter2 user=app", "host=db password=*** user=app"),
            ("PGPASSWORD='hunter 2' psql", "PGPASSWORD=*** psql"),
            ("Server=db;Pwd=hunter2;", "Server=db;Pwd=***"),
            ("GET /a?access_token=hunter2 401", "GET /a?access_token=*** 401"),
            (
                r#"{"user":"a","secret": "hun\"ter2","b":1}"#,
                r#"{"user":"a","secret": ***,"b":1}"#,
            ),
            (r#"{\"token\":\"hunter2\"}"#, r#"{\"token\":***"#),
            ("Authorization: Bearer hunter2 sent", "Authorization: *** sent"),
            ("mysql --password hunter2 shop", "mysql --password *** shop"),
            ("AWS_SECRET_ACCESS_KEY = hunter2", "AWS_SECRET_ACCESS_KEY = ***"),
            ("password=\"hunter 2", "password=***"),
        ] {
            assert_eq!(masked(text), expected);
            assert_eq!(masked(expected), expected);
        }
    }

    #[test]
    fn other_text_stays() {
        for text in [
            "password authentication failed for user \"app\"",
            "invalid token: it has expired",
            "http://shop:8080/users/@ann is down; ask ann@example.com",
            "https://shop.example.com/@ann?mail=ann@example.com",
            "http://[::1]:7480/#story=a@b",
            "service_health_failure:password:reset",
            "tokens=5 passed=3",
        ] {
            assert_eq!(masked(text), text);
        }
    }

    #[test]
    fn no_service_gets_a_password() {
        let mut notice = notice(Event::Trigger);
        notice.incident.title = "no answer from postgres://app:hunter2@db".to_owned();
        let context =
            json!({"output": "password=hunter2", "db": {"password": "hunter2"}, "tried": ["x://a:hunter2@b"]});
        notice.incident.context = context.as_object().unwrap().clone();
        for kind in [Kind::PagerDuty, Kind::Alertmanager, Kind::Slack] {
            let mut endpoint = Endpoint::new(kind);
            endpoint.secrets = vec![Secret::new("https://example.com/key")];
            let notices = [notice.clone()];
            let request = Request::of(&endpoint, "lab", &notices, 1, Timestamp::from_millis(0));
            let body = String::from_utf8(request.unwrap().body).unwrap();
            assert!(
                body.contains("no answer from postgres") && !body.contains("hunter2"),
                "{body}"
            );
        }
    }
}
