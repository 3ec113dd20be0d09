//! The table of problems, compared with the runbooks and the rules for Prometheus.

use bellwether_problems::Kind;

const RUNBOOKS: &str = include_str!("../../../manual/operations/runbooks.md");
const RULES: &str = include_str!("../../../../deploy/prometheus/alerts.yml");

#[test]
fn each_row_has_a_runbook_that_names_it() {
    let has_runbook = |kind: &Kind| {
        let mut sections = RUNBOOKS.split("\n## ").filter(|section| {
            let title = section.lines().next().unwrap_or_default();
            title.to_lowercase().replace('`', "").replace(' ', "-") == kind.row().runbook
        });
        !kind.row().remedy.is_empty() && sections.any(|section| section.contains(&format!("`{kind}`")))
    };
    assert_eq!(
        Vec::from_iter(Kind::ALL.into_iter().filter(|kind| !has_runbook(kind))),
        []
    );
}

#[test]
fn each_critical_rule_has_a_row_and_rows_name_only_rules_that_exist() {
    let rules = RULES.split("- alert: Bellwether").skip(1);
    let rules = Vec::from_iter(rules.filter_map(|rule| rule.split_once('\n')));
    let named = Vec::from_iter(Kind::ALL.iter().flat_map(|kind| kind.row().prometheus));
    let critical = Vec::from_iter(rules.iter().filter(|(_, rule)| rule.contains("severity: critical")));
    assert!(critical.len() > 10);
    for (name, _) in critical {
        assert!(named.contains(&name), "no row has the rule {name}");
    }
    for name in named {
        assert!(rules.iter().any(|(rule, _)| rule == name), "there is no rule {name}");
    }
}
