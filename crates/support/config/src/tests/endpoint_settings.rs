use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::endpoint::Kind;

use super::*;

const SECRET_LINE: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// A configuration with a webhook and an on-call service, whose secrets are in a folder.
fn text(folder: &Path) -> String {
    format!(
        "[[endpoints]]\nname = \"billing\"\nkind = \"webhook\"\nurl = \"https://billing.example/private\"\n\
         secret_file = \"{0}/billing\"\npatterns = [\"events/orders:*\"]\nmax_requests = 2\n\
         [[endpoints]]\nname = \"chat\"\nkind = \"slack\"\nsecret_file = \"{0}/chat\"\nlevel = 2\n",
        folder.display()
    )
}

fn write(folder: &Path, name: &str, secrets: &str) {
    let file = folder.join(name);
    fs::write(&file, secrets).unwrap();
    fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
}

#[test]
fn endpoints_are_read_with_the_secrets_in_their_files() {
    let folder = tempfile::tempdir().unwrap();
    let config = resolve(&text(folder.path())).unwrap();
    let missing = refusal(config.read_endpoints());
    assert!(missing.contains("cannot read the secret file"), "{missing}");
    write(
        folder.path(),
        "billing",
        &format!("\u{FEFF}# of the shop\r\n{SECRET_LINE}\r\n"),
    );
    write(folder.path(), "chat", "https://hooks.example/services/T0/B0/private");
    let endpoints = config.read_endpoints().unwrap();
    let [(billing, webhook), (chat, slack)] = endpoints.iter().collect::<Vec<_>>().try_into().unwrap();
    assert_eq!((billing.as_str(), chat.as_str()), ("billing", "chat"));
    assert_eq!((webhook.kind, slack.kind), (Kind::Webhook, Kind::Slack));
    assert_eq!((webhook.max_requests, webhook.secrets.len(), slack.level), (2, 1, 2));
    assert_eq!(slack.target().unwrap().host(), "hooks.example");
    write(folder.path(), "chat", "https://a.example/short");
    config.read_endpoints().unwrap();
    write(folder.path(), "billing", "another secret");
    let wrong = refusal(config.read_endpoints());
    assert!(is_like(&wrong, "bellwether.toml:1: `endpoints`: …`whsec_`…"), "{wrong}");
    assert!(!wrong.contains("another"), "{wrong}");
}

#[test]
fn patterns_that_match_nothing_are_named_with_their_place() {
    let text = "[[endpoints]]\nname = \"a\"\nkind = \"webhook\"\npatterns = [\"events/a:*\",\n\"events/b.*\"]\n\
                [[access.principals]]\nname = \"c\"\nallow_subscribe = [\"events:d:#\"]\ndeny_subscribe = [\"events:e:#\"]";
    let warnings = resolve(text).unwrap().warnings();
    for (warning, expected) in warnings.iter().zip([
        "bellwether.toml:5: `endpoints.patterns`: the pattern `b.*` …write `b:*`",
        "bellwether.toml:8: `access.principals.allow_subscribe`: the pattern `d:#` …write `d:*`",
    ]) {
        assert!(is_like(warning, expected), "{warning}");
    }
    assert_eq!(warnings.len(), 2);
}

#[test]
fn urls_are_not_shown_and_all_else_is() {
    let shown = resolve(&text(Path::new("/etc"))).unwrap().to_toml();
    assert!(!shown.contains("private"), "{shown}");
    let url = "\n# url: not shown, since it may be secret  # bellwether.toml:4\n";
    assert!(shown.contains(url), "{shown}");
    assert!(shown.contains("\nmax_requests = 2  # bellwether.toml:7\n"), "{shown}");
    resolve(&shown).unwrap();
}

#[test]
fn a_route_is_read_shown_reloaded_and_checked() {
    let (plain, route) = (text(Path::new("/etc")), "services = ['db']\ntags = ['role=db']\n");
    let config = Config::resolve(Layer::default().over(file(&format!("{plain}{route}")).unwrap())).unwrap();
    let route_of_chat = |config: &Config| config.endpoints[1].endpoint.route();
    assert_eq!(route_of_chat(&config).to_string(), "service db, tag role=db");
    assert_eq!(
        route_of_chat(&resolve(&config.to_toml()).unwrap()),
        route_of_chat(&config)
    );
    assert_eq!(resolve(&plain).unwrap().changes(&config).live, ["endpoints"]);
    for (wrong, expected) in [
        (format!("{plain}tags = ['db']"), "NAME=VALUE"),
        (format!("{plain}service = ['db']"), "services`"),
        (format!("{plain}services = 'db'"), "a list of strings"),
        (plain.replace("max_requests = 2\n", route), "are for on-call services"),
    ] {
        let refused = refusal(resolve(&wrong));
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn only_an_on_call_service_that_asks_for_it_quotes_logs() {
    let plain = text(Path::new("/etc"));
    let with = |value: &str| resolve(&format!("{plain}quote_logs = {value}"));
    let quoting = |config: &Config| Vec::from_iter(config.endpoints.iter().map(|one| one.endpoint.quote_logs));
    let config = with("true").unwrap();
    assert_eq!(quoting(&config), [false, true]);
    assert_eq!(quoting(&resolve(&config.to_toml()).unwrap()), [false, true]);
    assert_eq!(quoting(&with("false").unwrap()), [false, false]);
    assert_eq!(resolve(&plain).unwrap().changes(&config).live, ["endpoints"]);
    assert!(refusal(with("3")).contains("quote_logs"));
    let of_webhook = refusal(resolve(&plain.replace("max_requests = 2", "quote_logs = true")));
    assert!(
        of_webhook.contains("`quote_logs` is for on-call services"),
        "{of_webhook}"
    );
}

#[test]
fn the_recipients_of_mail_and_telegram_are_read_shown_and_reloaded() {
    let folder = tempfile::tempdir().unwrap();
    let text = format!(
        "[[endpoints]]\nname = 'mail'\nkind = 'email'\nurl = 'smtp://m.test'\nfrom = 'a@b.test'\nto = ['c@b.test']\n\
         secret_file = '{0}/mail'\n[[endpoints]]\nname = 'bot'\nkind = 'telegram'\nto = -100\nsecret_file = '{0}/bot'",
        folder.path().display()
    );
    write(folder.path(), "mail", "like a://url\n");
    write(folder.path(), "bot", "12:abc\n");
    let config = Config::resolve(Layer::default().over(file(&text).unwrap())).unwrap();
    assert_eq!(config.read_endpoints().unwrap().len(), 2);
    let shown = resolve(&config.to_toml()).unwrap().endpoints;
    assert_eq!(
        [&shown[0].endpoint.to[..], &shown[1].endpoint.to].concat(),
        ["c@b.test", "-100"]
    );
    assert_eq!(
        resolve(&text.replace("c@", "d@")).unwrap().changes(&config).live,
        ["endpoints"]
    );
}
