use super::*;

fn changes(old: &str, new: &str) -> (Vec<String>, Vec<String>) {
    let changes = resolve(old).unwrap().changes(&resolve(new).unwrap());
    (changes.live, changes.at_restart)
}

#[test]
fn equal_configurations_have_no_changes() {
    let text = "listen = \"127.0.0.1:1\"\n[access]\nanonymous = [\"look\"]";
    let config = resolve(text).unwrap();
    let changes = config.changes(&resolve(&format!("# another line\n{text}")).unwrap());
    assert_eq!((changes.live.len(), changes.at_restart.len()), (0, 0));
    // All keys above the tables except the secrets, the three lists, the settings of ten instances, six limits, and the
    // definitions.
    let all = NODE.len() - 1 + 3 + 10 * INSTANCE.len() + 6 + INTEGRATION.len();
    assert_eq!(changes.unchanged, all);
}

/// Two files, with ` | ` for a line break, and the keys that a running node applies and those that need a restart.
const CHANGES: &str = r#"
 -> listen = "127.0.0.1:1" => ; listen
 -> http_hosts = ["a.example"] => http_hosts;
 -> trusted_accounts = ["deploy"] => trusted_accounts;
 -> http_origins = ["http://a.example"] => http_origins;
 -> drain_timeout_ms = 1 | log = "debug" => drain_timeout_ms log;
 -> [access] => access;
[[access.principals]] | name = "web" -> [[access.principals]] | name = "web" | look = true => access;
 -> [limits] | messages_per_second = 5 => limits.messages_per_second;
 -> [instances.audit] | queue_messages = 9 | overflow = "disconnect" => instances.audit.queue_messages instances.audit.overflow;
 -> seeds = ["b:1"] | [reporters] | health = false | system = false => reporters.health; seeds reporters.system
 -> [[thresholds]] | id = "a" | metric_name = "m" | kind = "max" | warning = 1 => thresholds;
tls_certificate = "a" | tls_key = "k" -> tls_certificate = "b" | tls_key = "k" => tls_certificate;
 -> tls_certificate = "a" | tls_key = "k" => ; tls_certificate tls_key
"#;

#[test]
fn changes_are_listed_by_key_and_by_when_they_take_effect() {
    for case in CHANGES.trim_matches('\n').lines() {
        let (files, keys) = case.split_once(" => ").unwrap();
        let (old, new) = files.split_once(" -> ").unwrap();
        let [old, new] = [old, new].map(|text| text.replace(" | ", "\n"));
        for (old, new) in [(&old, &new), (&new, &old)] {
            let (live, at_restart) = changes(old, new);
            let found = format!("{}; {}", live.join(" "), at_restart.join(" "));
            assert_eq!(found.trim_end(), keys, "{old} to {new}");
        }
    }
}

/// A configuration in which no setting has its default.
fn everything_else() -> Config {
    let mut text = String::from(
        "name = \"b\"\ncluster = \"other\"\nlisten = \"127.0.0.1:1\"\nadvertise = \"127.0.0.1:2\"\nhttp = \"off\"\n\
         zone = \"z\"\nnats = \"127.0.0.1:3\"\nnats_advertise = \"off\"\nnats_origin_headers = false\n\
         socket = \"/s\"\ntls_certificate = \"c\"\ntls_key = \"k\"\n\
         insecure_doors = true\nhttp_hosts = [\"h\"]\nhttp_origins = [\"http://h\"]\nseeds = [\"b:1\"]\ndata_dir = '/d \"a\"\\b'\ngossip_interval_ms = 300\n\
         drain_timeout_ms = 1\ncopy_timeout_ms = 1\nlog = \"debug\"\nstream_votes = false\nephemeral = true\ndomain = \"d\"\nnats_own_subjects = true\nclient_threads = 2\n\
         team_url = 'https://t:1'\nteam_certificate = 'tc'\nteam_key = 'tk'\n\
         history_bytes = 0\nclient_memory_bytes = 4194304\ncarry = true\ntrusted_accounts = ['t']\nendpoint_networks = [\"public\"]\n\
         [[endpoints]]\nname = \"a\"\nkind = \"pagerduty\"\n\
         [[thresholds]]\nid = 'a\"b'\nmetric_name = \"m\"\ncomponent = \"c\"\nkind = \"max\"\nwarning = 0.1\n\
         critical = 1e300\nhysteresis = 0.3333333333333333\n\
         [access]\nanonymous = [\"look\", \"publish metrics:*\"]\nrevoked_tokens = \"/r\"\n\
         [[access.principals]]\nname = \"c\"\nuid = [1, 2]\ngid = [3]\nallow_publish = [\"metrics:*\", \"events:a:+\"]\n\
         allow_subscribe = [\"*\"]\ndeny_publish = [\"metrics:b\"]\ndeny_subscribe = [\"alerts:*\"]\nadminister = true\n\
         limits = { connections = 3 }\n\
         [limits]\nconnections = 1\nsubscriptions = 1\nmessages_per_second = 1\nbytes_per_second = 1\n\
         queued_bytes = 65536\npayload_bytes = 1\n",
    );
    for instance in Instance::ALL {
        text += &format!(
            "[instances.{instance}]\nbacklog_messages = 9\nbacklog_bytes = 70000\nbacklog_age_s = 9\nqueue_messages = 9\n\
             queue_bytes = 70000\nmax_payload_bytes = 9\noverflow = \"disconnect\"\nstorage = \"disk\"\n\
             retain_bytes = 20000000\nretain_age_s = 9\nretain_messages = 9\ncopies = 9\n"
        );
    }
    let mut config = resolve(&text).unwrap();
    for definition in INTEGRATION {
        let other = other(definition, &definition.read(&config.integration).unwrap());
        definition
            .write(&mut config.integration, other, || unreachable!())
            .unwrap();
    }
    config.check().unwrap();
    config
}

#[test]
fn every_change_is_applied_live_or_left_for_a_restart() {
    let (old, new) = (resolve("").unwrap(), everything_else());
    let all = old.changes(&new);
    assert_eq!(all.unchanged, 0, "{all:?}");
    let applied = old.taking_over(&new);
    let (live, rest) = (old.changes(&applied), applied.changes(&new));
    assert_eq!((live.live, live.at_restart), (all.live, Vec::new()));
    assert_eq!((rest.live, rest.at_restart), (Vec::new(), all.at_restart));
    assert!(applied.secrets.is_same(&old.secrets));
}

#[test]
fn the_output_resolves_to_the_same_configuration() {
    let config = everything_else();
    let again = config.changes(&resolve(&config.to_toml()).unwrap());
    assert_eq!((again.live, again.at_restart), (Vec::new(), Vec::new()));
}

#[test]
fn an_invalid_combination_of_applied_and_pending_settings_is_found() {
    let open = "http = \"0.0.0.0:7480\"\ntls_certificate = \"c\"\ntls_key = \"k\"\n[access]";
    let old = resolve(open).unwrap();
    // Valid by itself, since loopback needs no access control. But the listener stays open to other hosts until the
    // restart.
    let new = resolve("http = \"127.0.0.1:7480\"\ntls_certificate = \"c\"\ntls_key = \"k\"").unwrap();
    let error = refusal(old.taking_over(&new).check());
    assert!(error.contains("0.0.0.0:7480 is open to other hosts"), "{error}");
}
