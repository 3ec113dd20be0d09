//! The table `thresholds`, as given and as validated.

mod rule;

use std::collections::BTreeMap;

use crate::integration::IntegrationSettings;

use super::Config;
use super::definition::{Given, layer, within};
use super::error::ConfigError;
use super::origin::{Origin, Origins};

pub use self::rule::{
    MAX_RULES, MAX_SUSTAINED, MAX_TEXT_BYTES, RuleError, ThresholdKind, ThresholdRule, ThresholdSeverity,
};

/// Maximum number of labels of a series, and of those that a threshold selects.
pub const MAX_LABELS: usize = 16;
/// Maximum size of the names and values of these labels together.
pub const MAX_LABEL_BYTES: usize = 512;

layer! {
    /// One threshold rule as a layer gave it. `None`: not given.
    #[derive(Clone, Debug, Default, PartialEq)]
    pub struct ThresholdLayer(THRESHOLD, THRESHOLD_EXAMPLE, ThresholdRule) {
        /// Only series with all of these labels. Empty: not given.
        pub labels: BTreeMap<String, String>,
    }

    /// Name of the rule in alerts, unique. Required.
    id: String = "write-latency" => id {};

    /// Name of the metric. Required.
    metric_name: String = "write_latency_ms" => metric_name {};

    /// Only values of this component. Default: all components.
    component: String = "store_worker" => component {};

    /// "max" if values above the limits are bad, "min" if values below them are. Required.
    kind: String = "max" => kind {};

    /// Limit that raises a warning. At least one of the two limits is required.
    warning: f64 = 50.0 => warning {};

    /// Limit that raises a critical alert: above `warning` if `kind` is "max", below it if `kind` is "min".
    critical: f64 = 200.0 => critical {};

    /// Consecutive values beyond a limit that raise the alert, 1 to 3600.
    sustained: u64 = 1 => sustained { range: within(1, MAX_SUSTAINED as u64, "values"), };

    /// Distance by which a value must return within the limit to clear the alert, as a fraction of the limit, 0 to 1.
    hysteresis: f64 = 0.05 => hysteresis { range: within(0, 1, "(a fraction of the limit)"), };
}

/// Why a threshold rule is invalid.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the fields")]
pub enum ThresholdProblem {
    /// A required key is missing.
    #[error("this threshold has no `{key}`; give each an `id`, a `metric_name` and a `kind`")]
    Missing { key: &'static str },
    /// An id, metric or component that is empty, too long, or contains control characters.
    #[error("this text has {bytes} bytes{}; use 1 to 128 bytes without control characters",
        if *control { " and a control character" } else { "" })]
    Text { bytes: usize, control: bool },
    /// A kind other than `min` and `max`.
    #[error("`{given}` is not a kind of threshold; write `max` for upper limits or `min` for lower limits")]
    Kind { given: String },
    /// Two rules with the same id.
    #[error("the id `{id}` is taken by another threshold ({first}); give each its own")]
    Duplicate {
        id: String,
        /// Where the id was given first.
        first: Origin,
    },
    /// A rule without a limit.
    #[error("the threshold `{id}` has neither `warning` nor `critical`; give one of them or both")]
    NoLimit { id: String },
    /// A limit that is infinite or NaN.
    #[error("a limit of the threshold `{id}` is {limit}; write a finite number")]
    NotFinite { id: String, limit: f64 },
    /// The two limits are equal or in the wrong order.
    #[error("the threshold `{id}` is critical at {critical} and warns at {warning}; where `kind` is `{kind}`, \
        `warning` must be {} `critical`", if *kind == "max" { "below" } else { "above" })]
    Order {
        id: String,
        /// `min` or `max`.
        kind: &'static str,
        warning: f64,
        critical: f64,
    },
    /// Labels that no series can have.
    #[error(
        "no series has such labels; give at most {MAX_LABELS}, with {MAX_LABEL_BYTES} bytes together, and no empty name or value"
    )]
    Labels,
}

/// Checks the labels that a threshold selects.
///
/// # Errors
/// [`ThresholdProblem::Labels`].
pub fn check_labels(labels: &BTreeMap<String, String>) -> Result<(), ThresholdProblem> {
    let mut sizes = labels.iter().flat_map(|(name, value)| [name.len(), value.len()]);
    let fits = labels.len() <= MAX_LABELS && sizes.clone().sum::<usize>() <= MAX_LABEL_BYTES;
    (fits && sizes.all(|size| size > 0))
        .then_some(())
        .ok_or(ThresholdProblem::Labels)
}

/// Returns the path of a list element: `thresholds[2]`.
pub(super) fn element(index: usize) -> String {
    format!("thresholds[{index}]")
}

/// Returns the path of a rule's key: `thresholds[2].kind`.
pub(super) fn threshold_key(index: usize, key: &str) -> String {
    format!("{}.{key}", element(index))
}

/// Parses the rules of a layer and adds them to the settings.
pub(super) fn resolve(
    settings: &mut IntegrationSettings,
    given: Vec<ThresholdLayer>,
    origins: &Origins,
) -> Result<(), ConfigError> {
    for (index, given) in given.into_iter().enumerate() {
        let refuse = |path: &str, problem| ConfigError::Threshold {
            setting: origins.setting(path),
            problem,
        };
        let missing = |key| move || refuse(&element(index), ThresholdProblem::Missing { key });
        let id = given.id.as_ref().ok_or_else(missing("id"))?;
        let metric_name = given.metric_name.as_ref().ok_or_else(missing("metric_name"))?;
        let kind = given.kind.as_ref().ok_or_else(missing("kind"))?;
        let kinds = [ThresholdKind::Max, ThresholdKind::Min];
        let Some(kind) = kinds.into_iter().find(|known| known.name() == kind) else {
            let path = threshold_key(index, "kind");
            return Err(refuse(&path, ThresholdProblem::Kind { given: kind.clone() }));
        };
        let mut threshold = ThresholdRule::new(id, metric_name, kind);
        given.apply(THRESHOLD, &mut threshold, |key| {
            origins.setting(&threshold_key(index, key))
        })?;
        threshold.labels = given.labels;
        settings.thresholds.push(threshold);
    }
    Ok(())
}

impl Config {
    pub(super) fn check_thresholds(&self) -> Result<(), ConfigError> {
        let thresholds = &self.integration.thresholds;
        if thresholds.len() > MAX_RULES {
            return Err(ConfigError::TooManyThresholds {
                setting: self.origins.setting(&element(MAX_RULES)),
                given: thresholds.len(),
                max: MAX_RULES,
            });
        }
        let mut ids = BTreeMap::new();
        for (index, threshold) in thresholds.iter().enumerate() {
            self.check_characters(index, threshold)?;
            check_labels(&threshold.labels).map_err(|problem| self.refuse(index, "labels", problem))?;
            self.check_ranges(THRESHOLD, threshold, |key| threshold_key(index, key))?;
            threshold
                .check()
                .map_err(|err| self.refuse_rule(index, threshold.kind, err))?;
            if let Some(first) = ids.insert(&threshold.id, index) {
                let id = threshold.id.clone();
                let first = self.origins.of(&threshold_key(first, "id"));
                return Err(self.refuse(index, "id", ThresholdProblem::Duplicate { id, first }));
            }
        }
        Ok(())
    }

    /// Refuses control characters, which are typing errors in a file. Clients may send them.
    fn check_characters(&self, index: usize, threshold: &ThresholdRule) -> Result<(), ConfigError> {
        let texts = [
            ("id", Some(&threshold.id)),
            ("metric_name", Some(&threshold.metric_name)),
            ("component", threshold.component.as_ref()),
        ];
        for (key, text) in texts {
            if let Some(text) = text.filter(|text| text.contains(char::is_control)) {
                let bytes = text.len();
                return Err(self.refuse(index, key, ThresholdProblem::Text { bytes, control: true }));
            }
        }
        Ok(())
    }

    /// Names the place of what is wrong in a rule.
    fn refuse_rule(&self, index: usize, kind: ThresholdKind, err: RuleError) -> ConfigError {
        let text = |bytes| ThresholdProblem::Text { bytes, control: false };
        match err {
            RuleError::Empty { field } => self.refuse(index, field, text(0)),
            RuleError::TooLong { field, bytes, .. } => self.refuse(index, field, text(bytes)),
            // The numbers with a range were checked before.
            RuleError::Number {
                rule: id, field, value, ..
            } => self.refuse(index, field, ThresholdProblem::NotFinite { id, limit: value }),
            RuleError::NoLimit { rule: id } => ConfigError::Threshold {
                setting: self.origins.setting(&element(index)),
                problem: ThresholdProblem::NoLimit { id },
            },
            RuleError::Order {
                rule: id,
                warning,
                critical,
                ..
            } => {
                let problem = ThresholdProblem::Order {
                    id,
                    kind: kind.name(),
                    warning,
                    critical,
                };
                self.refuse(index, "critical", problem)
            }
        }
    }

    fn refuse(&self, index: usize, key: &str, problem: ThresholdProblem) -> ConfigError {
        ConfigError::Threshold {
            setting: self.origins.setting(&threshold_key(index, key)),
            problem,
        }
    }
}
