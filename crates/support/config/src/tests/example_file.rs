use crate::thresholds::{MAX_RULES, ThresholdKind, ThresholdRule};

use super::*;

/// The example with every `#key` and `#[table]` uncommented. Comments have a space after their `#`.
fn enabled() -> String {
    let enable = |line: &str| match line.strip_prefix('#') {
        Some(setting) if !setting.is_empty() && !setting.starts_with(' ') => setting.to_owned() + "\n",
        _ => line.to_owned() + "\n",
    };
    EXAMPLE.lines().map(enable).collect()
}

#[test]
fn the_example_changes_nothing() {
    let layer = file(EXAMPLE).unwrap();
    assert_eq!(layer.origins, Origins::default());
}

#[test]
fn the_example_has_every_key() {
    let layer = file(&enabled()).unwrap();
    let plain = NODE.iter().map(|definition| definition.key.to_owned());
    let keys = plain.chain(INSTANCE.iter().map(|key| instance_key(Instance::Events, key.key)));
    let keys = keys.chain(INTEGRATION.iter().map(|definition| definition.key.to_owned()));
    let keys = keys.chain(LIMITS.iter().map(|definition| definition.key.to_owned()));
    let keys = keys.chain(THRESHOLD.iter().map(|key| thresholds::threshold_key(0, key.key)));
    let keys = keys.chain(ENDPOINT.iter().map(|key| endpoints::endpoint_key(0, key.key)));
    let keys = keys.chain(access::ACCESS_KEYS.map(|key| format!("access.{key}")));
    let keys = keys.chain(access::PRINCIPAL_KEYS.map(|key| format!("access.principals[0].{key}")));
    let missing: Vec<_> = keys.filter(|key| layer.origins.exactly(key).is_none()).collect();
    assert_eq!(missing, Vec::<String>::new());
    assert!(Instance::ALL.iter().all(|instance| EXAMPLE.contains(instance.name())));
}

#[test]
fn the_example_states_the_defaults() {
    let mut layer = file(&enabled()).unwrap();
    layer.secret = None;
    let check = layer.checks.get_mut("shop").unwrap();
    (check.tcp, check.command, check.unit, check.every_ms) = (None, None, None, None);
    assert_eq!(check.severity.take().as_deref(), Some("error"));
    // These keys have no default.
    (check.grace_ms, check.headers, check.headers_file, check.expect_status) = (None, None, None, None);
    (check.expect_text, check.tls_ca_file, check.tls_server_name) = (None, None, None);
    check.degraded_is_unhealthy = None;
    check.port = None;
    let webhook = &mut layer.endpoints.as_mut().unwrap()[0];
    (webhook.from, webhook.to) = (None, None);
    let example = Config::resolve(layer).unwrap();
    let default = Config::resolve(Layer::default()).unwrap();
    assert_eq!(example.cluster, default.cluster);
    assert_eq!((example.listen, example.http), (default.listen, default.http));
    assert_eq!(example.seeds, default.seeds);
    assert_eq!(example.gossip_interval, default.gossip_interval);
    assert_eq!(example.drain_timeout, default.drain_timeout);
    let events = Instance::Events.index();
    assert_eq!(example.instances[events], default.instances[events]);

    let mut integration = example.integration.clone();
    let threshold = integration.thresholds.pop().unwrap();
    let store = integration.store_monitoring.remove("orders").unwrap();
    assert_eq!(store, default.integration.health_monitoring.into());
    assert_eq!(integration.tags.remove("role").as_deref(), Some("web"));
    assert_eq!(
        integration.limits_of("memory", None),
        default.integration.limits_of("memory", None)
    );
    integration.resources.remove("memory").unwrap();
    assert_eq!(integration, default.watching_its_host().integration);
    let plain = Config::resolve(file("[checks.shop]\nhttp = 'http://127.0.0.1:8080/health'").unwrap());
    assert_eq!(example.checks, plain.unwrap().checks);
    let settings = |rule: ThresholdRule| (rule.sustained, rule.hysteresis);
    let default = ThresholdRule::new("a", "a", ThresholdKind::Max);
    assert_eq!(settings(threshold), settings(default));
}

/// The comment above `#key = ` in the table with the header `table`, or above all tables if that is empty.
fn explanation(table: &str, key: &str) -> &'static str {
    // Without a table, that is an empty line of the introduction.
    let begin = EXAMPLE.find(&format!("\n#{table}\n")).expect("the table is there");
    let (before, _) = EXAMPLE[begin..]
        .split_once(&format!("\n#{key} = "))
        .expect("the key is there");
    before.rsplit("\n\n").next().unwrap()
}

#[test]
fn the_example_states_the_range_above_each_number() {
    fn check<T>(definitions: &[Definition<T>], table: impl Fn(&Definition<T>) -> String) {
        for definition in definitions {
            let Some(Bounds { min, max, .. }) = definition.options.range else {
                continue;
            };
            let comment = explanation(&table(definition), definition.name());
            // The range must not be the beginning of a longer number.
            let stated = comment
                .split_once(&format!(", {min} to {max}"))
                .is_some_and(|(_, rest)| !rest.starts_with(|c: char| c.is_ascii_digit()));
            assert!(stated, "{}: {comment}", definition.key);
        }
    }
    check(NODE, |_| String::new());
    check(INSTANCE, |_| "[instances.events]".to_owned());
    check(INTEGRATION, |definition| format!("[{}]", definition.table()));
    check(checks::CHECK, |_| "[checks.shop]".to_owned());
    check(LIMITS, |_| "[limits]".to_owned());
    check(THRESHOLD, |_| "[[thresholds]]".to_owned());
    check(ENDPOINT, |_| "[[endpoints]]".to_owned());
    assert!(EXAMPLE.contains(&format!("at most {}", MAX_RULES)));
}

#[test]
fn no_line_of_the_example_is_longer_than_120_characters() {
    let longest = EXAMPLE.lines().max_by_key(|line| line.chars().count()).unwrap();
    assert!(longest.chars().count() <= 120, "{longest}");
}
