//! A threshold rule: a metric and its limits.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

use std::collections::BTreeMap;

use bellwether_message::named;
use bellwether_text::shortened;
use serde::{Deserialize, Serialize};

/// Maximum number of rules. Each sample is compared with every rule.
pub const MAX_RULES: usize = 256;
/// Maximum length of an id, metric name or component in bytes.
pub const MAX_TEXT_BYTES: usize = 128;
/// Maximum of [`ThresholdRule::sustained`]: one hour at one sample per second.
pub const MAX_SUSTAINED: u32 = 3_600;

named! {
    /// Severity of a limit that is exceeded.
    pub enum ThresholdSeverity {
        /// Beyond the warning limit.
        Warning = "warning",
        /// Beyond the critical limit.
        Critical = "critical",
    }
}

/// A metric and its limits. The fields have the names of the configuration, which refuses unknown fields.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ThresholdRule {
    /// Unique id, 1 to [`MAX_TEXT_BYTES`] bytes.
    pub id: String,
    /// Name of the metric, 1 to [`MAX_TEXT_BYTES`] bytes.
    pub metric_name: String,
    /// The component whose values are checked. Default: all components, each as its own series.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub component: Option<String>,
    /// The rule applies only to series with all of these labels. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Whether the limits are minimums or maximums.
    pub kind: ThresholdKind,
    /// Values beyond this limit raise a warning. Default: none. At least one of `warning` and `critical` is required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<f64>,
    /// Values beyond this limit are critical. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub critical: Option<f64>,
    /// Number of consecutive samples that must be beyond a limit, 1 to [`MAX_SUSTAINED`]. Default 1.
    #[serde(default = "default_sustained")]
    pub sustained: u32,
    /// How far inside its limit a raised series must be to be cleared, as a fraction of the limit from 0 to 1.
    /// Keeps a value that fluctuates around the limit from raising an alert each time. Default 0.05.
    #[serde(default = "default_hysteresis")]
    pub hysteresis: f64,
    /// Whether the rule is in effect. Default true.
    #[serde(default = "default_enabled")]
    pub enabled: bool,
}

named! {
    /// Whether a limit is a minimum or a maximum.
    pub enum ThresholdKind {
        /// Values below the limit are reported.
        Min = "min",
        /// Values above the limit are reported.
        Max = "max",
    }
}

/// Why a rule is invalid.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum RuleError {
    /// A name is empty.
    #[error("a threshold rule needs {field}: it is empty")]
    Empty {
        /// The field.
        field: &'static str,
    },
    /// A name is too long.
    #[error("{field} of threshold rule `{rule}` has {bytes} bytes: at most {MAX_TEXT_BYTES} are allowed")]
    TooLong {
        /// Id of the rule, truncated if it is too long itself.
        rule: String,
        /// The field.
        field: &'static str,
        /// Length of the name in bytes.
        bytes: usize,
    },
    /// The rule has neither a warning nor a critical limit.
    #[error("threshold rule `{rule}` has no limit: give `warning`, `critical` or both")]
    NoLimit {
        /// Id of the rule.
        rule: String,
    },
    /// A number is not finite or out of range.
    #[error("{field} of threshold rule `{rule}` is {value}: it must be {allowed}")]
    Number {
        /// Id of the rule.
        rule: String,
        /// The field.
        field: &'static str,
        /// The value given.
        value: f64,
        /// The values that are allowed.
        allowed: &'static str,
    },
    /// The limits are in the wrong order.
    #[error("threshold rule `{rule}`: critical ({critical}) must be {relation} warning ({warning})")]
    Order {
        /// Id of the rule.
        rule: String,
        /// The warning limit given.
        warning: f64,
        /// The critical limit given.
        critical: f64,
        /// The side of `warning` on which `critical` must be: `above` or `below`.
        relation: &'static str,
    },
}

impl ThresholdRule {
    /// Creates a rule with default values. It is not valid until a limit is set.
    pub fn new(id: impl Into<String>, metric_name: impl Into<String>, kind: ThresholdKind) -> Self {
        Self {
            id: id.into(),
            metric_name: metric_name.into(),
            component: None,
            labels: BTreeMap::new(),
            kind,
            warning: None,
            critical: None,
            sustained: default_sustained(),
            hysteresis: default_hysteresis(),
            enabled: default_enabled(),
        }
    }

    /// Checks whether the rule is valid.
    ///
    /// # Errors
    ///
    /// The first problem found, with the values that are allowed.
    pub fn check(&self) -> Result<(), RuleError> {
        let component = self.component.as_deref();
        let texts = [
            ("id", Some(self.id.as_str())),
            ("metric_name", Some(&self.metric_name)),
            ("component", component),
        ];
        for (field, text) in texts {
            self.check_text(field, text)?;
        }
        let rule = || self.id.clone();
        if self.warning.is_none() && self.critical.is_none() {
            return Err(RuleError::NoLimit { rule: rule() });
        }
        for (field, value) in [("warning", self.warning), ("critical", self.critical)] {
            if let Some(value) = value.filter(|value| !value.is_finite()) {
                return Err(self.number(field, value, "a finite number"));
            }
        }
        if let (Some(warning), Some(critical)) = (self.warning, self.critical) {
            let (in_order, relation) = match self.kind {
                ThresholdKind::Max => (critical > warning, "above"),
                ThresholdKind::Min => (critical < warning, "below"),
            };
            if !in_order {
                return Err(RuleError::Order {
                    rule: rule(),
                    warning,
                    critical,
                    relation,
                });
            }
        }
        if self.sustained == 0 || self.sustained > MAX_SUSTAINED {
            return Err(self.number("sustained", f64::from(self.sustained), "from 1 to 3600"));
        }
        if !(0.0..=1.0).contains(&self.hysteresis) {
            return Err(self.number("hysteresis", self.hysteresis, "a fraction from 0 to 1"));
        }
        Ok(())
    }

    /// Whether the rule is in effect for these values.
    #[doc(hidden)]
    pub fn applies_to(&self, metric_name: &str, component: &str) -> bool {
        let is_component = self.component.as_deref().is_none_or(|only| only == component);
        self.enabled && self.metric_name == metric_name && is_component
    }

    /// The most severe limit that a value is beyond, if any. `margin`, a fraction of each limit, is beyond it as well.
    #[doc(hidden)]
    pub fn severity_of(&self, value: f64, margin: f64) -> Option<ThresholdSeverity> {
        let is_beyond = |limit: f64| match self.kind {
            ThresholdKind::Max => value > limit - limit.abs() * margin,
            ThresholdKind::Min => value < limit + limit.abs() * margin,
        };
        let mut severities = [ThresholdSeverity::Critical, ThresholdSeverity::Warning].into_iter();
        severities.find(|severity| self.limit(*severity).is_some_and(is_beyond))
    }

    /// The limit of this severity.
    #[doc(hidden)]
    pub fn limit(&self, severity: ThresholdSeverity) -> Option<f64> {
        match severity {
            ThresholdSeverity::Warning => self.warning,
            ThresholdSeverity::Critical => self.critical,
        }
    }

    fn check_text(&self, field: &'static str, text: Option<&str>) -> Result<(), RuleError> {
        match text.map(str::len) {
            Some(0) => Err(RuleError::Empty { field }),
            Some(bytes) if bytes > MAX_TEXT_BYTES => {
                let rule = shortened(&self.id, MAX_TEXT_BYTES).to_owned();
                Err(RuleError::TooLong { rule, field, bytes })
            }
            _ => Ok(()),
        }
    }

    fn number(&self, field: &'static str, value: f64, allowed: &'static str) -> RuleError {
        RuleError::Number {
            rule: self.id.clone(),
            field,
            value,
            allowed,
        }
    }
}

fn default_sustained() -> u32 {
    1
}

fn default_hysteresis() -> f64 {
    0.05
}

fn default_enabled() -> bool {
    true
}
