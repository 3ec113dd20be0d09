use std::fs;

use tempfile::TempDir;

use crate::program::run::{Run, bellwether, run};

#[test]
fn an_unknown_key_is_reported_with_its_line_and_a_suggestion() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("bellwether.toml");
    fs::write(&file, "name = \"a\"\nlisen = \"127.0.0.1:7400\"\n").unwrap();
    for command in ["check", "show"] {
        let run = run(&["config", command, "--config", file.to_str().unwrap()]);
        run.expect_failure(2, &["bellwether.toml:2: unknown key `lisen`; did you mean `listen`?"]);
    }
}

#[test]
fn flags_override_the_environment_which_overrides_the_file() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("bellwether.toml");
    fs::write(
        &file,
        "name = \"of-file\"\ncluster = \"of-file\"\nlisten = \"127.0.0.1:1\"\n",
    )
    .unwrap();
    let mut command = bellwether(&["config", "show", "--name", "of-flag"]);
    // `docker run --env-file` passes on the quotes and the space.
    command.env("BELLWETHER_CONFIG", format!("\"{}\" ", file.display()));
    command.env("BELLWETHER_NAME", "of-variable");
    command.env("BELLWETHER_CLUSTER", "of-variable");
    // The variables of client commands are ignored.
    command.env("BELLWETHER_TOKEN", "t").env("BELLWETHER_CONTEXT", "prod");
    let shown = Run::of(&mut command);
    assert_eq!(shown.code, Some(0), "{shown:?}");
    for line in [
        "name = \"of-flag\"",
        "cluster = \"of-variable\"",
        "listen = \"127.0.0.1:1\"",
    ] {
        assert!(shown.stdout.contains(line), "{line}: {shown:?}");
    }
}

#[test]
fn a_secret_is_checked_and_never_shown() {
    let secret = run(&["secret", "new"]).stdout.trim().to_owned();
    let with = |command: &str, secret: &str| Run::of(bellwether(&["config", command]).env("SECRET_KEY_BASE", secret));
    assert_eq!(with("check", &secret).stdout, "ok\n");
    let shown = with("show", &secret);
    assert!(shown.stdout.contains("# secrets: 1"), "{shown:?}");
    assert!(!shown.stdout.contains(&secret));

    let short = with("check", "too-short-to-be-one");
    short.expect(2, &["SECRET_KEY_BASE"]);
    assert!(!short.stderr.contains("too-short"), "{short:?}");
}

#[test]
fn the_example_is_a_valid_configuration() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("bellwether.toml");
    fs::write(&file, run(&["config", "show", "--example"]).stdout).unwrap();
    let checked = run(&["config", "check", "--config", file.to_str().unwrap()]);
    assert_eq!(checked.code, Some(0), "{}", checked.stderr);
    assert_eq!(checked.stdout, "ok\n", "{}", checked.stderr);
}

#[test]
fn an_invalid_log_filter_is_a_usage_error() {
    let empty = Run::of(bellwether(&["config", "check"]).envs([("BELLWETHER_LOG", ""), ("BELLWETHER_CONFIG", "")]));
    assert_eq!(empty.stdout, "ok\n", "empty variables count as unset: {empty:?}");
    // `tracing` would treat `warnin` as a module, and log nothing else.
    for filter in ["info,=x=y", "warnin"] {
        let run = Run::of(bellwether(&["secret", "new"]).env("BELLWETHER_LOG", filter));
        run.expect(2, &["BELLWETHER_LOG"]);
    }
}

/// `config check` refuses everything that a node would refuse at its start.
#[test]
fn the_files_that_a_configuration_names_are_checked() {
    let folder = TempDir::new().unwrap();
    let path = |name: &str| folder.path().join(name);
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let text = format!(
        "tls_certificate = {:?}\ntls_key = {:?}\nlog = \"WARNING\"\n[access]\nrevoked_tokens = {:?}\n",
        path("c.pem"),
        path("k.pem"),
        path("revoked")
    );
    fs::write(path("bellwether.toml"), text).unwrap();
    let check = || run(&["config", "check", "--config", path("bellwether.toml").to_str().unwrap()]);
    assert_eq!(check().stdout, "ok\n", "files that do not exist yet are accepted");
    fs::write(path("c.pem"), made.cert.pem()).unwrap();
    fs::write(path("k.pem"), made.signing_key.serialize_pem()).unwrap();
    fs::write(path("revoked"), b"\xEF\xBB\xBF0123456789ABCDEF, # J\xF6rg").unwrap();
    assert_eq!(check().stdout, "ok\n", "{:?}", check());
    for (file, content, words) in [
        ("revoked", "0123456789abcdef\n0123\n", "line 2 is not a token id"),
        (
            "k.pem",
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIB\n-----END ENCRYPTED PRIVATE KEY-----",
            "has a passphrase",
        ),
    ] {
        fs::write(path(file), content).unwrap();
        let refused = check();
        refused.expect_failure(2, &[words]);
    }
}

#[test]
fn under_systemd_copies_get_five_minutes_unless_the_file_sets_a_time() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.toml");
    for (text, shown) in [
        ("", "copy_timeout_ms = 300000"),
        ("copy_timeout_ms = 7", "copy_timeout_ms = 7"),
    ] {
        fs::write(&file, text).unwrap();
        let mut command = bellwether(&["config", "show", "--config", file.to_str().unwrap()]);
        let run = Run::of(command.env("NOTIFY_SOCKET", folder.path().join("notify")));
        assert!(run.stdout.contains(shown), "{run:?}");
    }
}

#[test]
fn spellings_that_earlier_versions_took_pass_the_check_with_a_warning() {
    let mut command = bellwether(&["config", "check", "--drain-timeout-ms", "5s 1m"]);
    let checked = Run::of(command.env("BELLWETHER_AUDIT_RETAIN_BYTES", "1.125 GiB"));
    assert_eq!(
        (checked.code, checked.stdout.as_str()),
        (Some(0), "ok\n"),
        "{checked:?}"
    );
    for part in [
        "warning: --drain-timeout-ms: `5s 1m`",
        "write `1m 5s`",
        "warning: BELLWETHER_AUDIT_RETAIN_BYTES: `1.125 GiB`",
        "write `1152MiB`",
    ] {
        assert!(checked.stderr.contains(part), "{part}: {checked:?}");
    }
}
