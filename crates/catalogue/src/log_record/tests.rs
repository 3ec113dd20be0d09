use bellwether_message::Instance;

use super::*;
use crate::severity::severity_of;

#[test]
fn text_level_and_program_are_found_in_the_usual_forms() {
    for line in include_str!("forms.txt").lines().skip(1) {
        let [logger, level, program, text, payload] = Vec::from_iter(line.split(" | "))[..] else {
            panic!("{line}")
        };
        let record = LogRecord::read("app", payload.as_bytes());
        assert_eq!(record.level.map_or("-", Severity::name), level, "{logger}");
        assert_eq!(record.program.as_deref().unwrap_or("-"), program, "{logger}");
        assert_eq!(record.text, if text == "=" { payload } else { text }, "{logger}");
        assert_eq!(
            severity_of(Instance::Logging, "app", "e", payload.as_bytes()),
            record.level
        );
    }
}

#[test]
fn a_byte_of_latin_1_hides_nothing() {
    let record = LogRecord::read(
        "app",
        b"{\"message\":\"M\xfcller pays 5 \xe2\x82\xac\",\"level\":\"err\"}",
    );
    assert_eq!(
        (&*record.text, record.level),
        ("Müller pays 5 €", Some(Severity::Error))
    );
}

#[test]
fn a_service_is_known_by_its_program_its_unit_and_its_topic() {
    let payload = br#"{"SYSLOG_IDENTIFIER":"sshd","_SYSTEMD_UNIT":"ssh.service"}"#;
    let record = LogRecord::read("logs:login:info", payload);
    let names = ["sshd", "SSH", "ssh.service", "login", "ss"];
    assert_eq!(names.map(|name| record.is_of(name)), [true, true, true, true, false]);
}

#[test]
fn a_deeply_nested_field_hides_no_other() {
    let payload = format!(r#"{{"a":{}{},"msg":"ok"}}"#, "[".repeat(50_000), "]".repeat(50_000));
    assert_eq!(LogRecord::read("app", payload.as_bytes()).text, "ok");
}
