use super::*;

#[test]
fn thresholds_are_read_from_a_file_and_shown_with_their_origins() {
    let text = r#"[[thresholds]]
id = "latency"
metric_name = "write_latency_ms"
component = "store"
kind = "max"
warning = 1
critical = 2.5
sustained = 3
hysteresis = 0.5
[[thresholds]]
id = "free"
metric_name = "disk_free"
kind = "min"
warning = -16"#;
    let shown = r#"
[[thresholds]]
id = "latency"  # bellwether.toml:2
metric_name = "write_latency_ms"  # bellwether.toml:3
component = "store"  # bellwether.toml:4
kind = "max"  # bellwether.toml:5
warning = 1.0  # bellwether.toml:6
critical = 2.5  # bellwether.toml:7
sustained = 3  # bellwether.toml:8
hysteresis = 0.5  # bellwether.toml:9

[[thresholds]]
id = "free"  # bellwether.toml:11
metric_name = "disk_free"  # bellwether.toml:12
kind = "min"  # bellwether.toml:13
warning = -16.0  # bellwether.toml:14
sustained = 1
hysteresis = 0.05
"#;
    let found = resolve(text).unwrap().to_toml();
    assert!(found.contains(shown), "{found}");
}

#[test]
fn thresholds_of_a_stronger_layer_replace_the_list() {
    let weak = file("[[thresholds]]\nid = \"x\"\n\n[[thresholds]]\nid = \"y\"").unwrap();
    let strong = file("\n[[thresholds]]\nid = \"z\"\nmetric_name = \"m\"\nkind = \"min\"\ncritical = 1").unwrap();
    let config = Config::resolve(strong.over(weak)).unwrap();
    assert_eq!(config.integration.thresholds.len(), 1);
    assert_eq!(config.integration.thresholds[0].id, "z");
    assert_eq!(config.origin("thresholds[0].id").to_string(), "bellwether.toml:3");
}

#[test]
fn texts_must_have_1_to_128_bytes() {
    for key in ["id", "metric_name", "component"] {
        let text = |value: &str| {
            let others = ["id", "metric_name"].into_iter().filter(|other| *other != key);
            let others: String = others.map(|other| format!("{other} = \"x\"\n")).collect();
            resolve(&format!(
                "[[thresholds]]\n{others}kind = \"max\"\nwarning = 1\n{key} = \"{value}\""
            ))
        };
        text(&"x".repeat(128)).unwrap();
        for value in ["", &"x".repeat(129), "a\\nb"] {
            let error = refusal(text(value));
            let expected = format!("bellwether.toml:…`thresholds.{key}`: this text has …1 to 128…");
            assert!(is_like(&error, &expected), "{error}");
        }
    }
}

#[test]
fn at_most_256_thresholds_are_allowed() {
    let of = |count: usize| {
        let one =
            |index| format!("[[thresholds]]\nid = \"{index}\"\nmetric_name = \"m\"\nkind = \"max\"\nwarning = 1\n");
        resolve(&(0..count).map(one).collect::<String>())
    };
    of(256).unwrap();
    let expected =
        "bellwether.toml:1281: `thresholds`: there are 257 thresholds, but at most 256 are allowed; remove some";
    assert_eq!(refusal(of(257)), expected);
}

#[test]
fn the_labels_of_a_threshold_come_from_the_layer_that_has_the_thresholds() {
    let rule = "[[thresholds]]\nid = 'deep'\nmetric_name = 'depth'\nkind = 'max'\ncritical = 1\n";
    let labels = |stronger: &str| {
        let weaker = file(&format!("{rule}labels = {{ queue = 'mail' }}")).unwrap();
        Config::resolve(file(stronger).unwrap().over(weaker))
            .unwrap()
            .integration
            .thresholds
            .remove(0)
            .labels
    };
    assert_eq!(labels("")["queue"], "mail");
    assert!(labels(rule).is_empty());
}
