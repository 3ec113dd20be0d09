//! Definitions of the keys of the configuration.
//!
//! Each key is one entry of a `layer!` or `tables!`: its text in the example file, name, type, default and field, with
//! options such as its range and flag. The readers of files and variables, the flags of `bellwether start`, validation,
//! hints, `config show`, the comparison of two configurations and the example file all follow from that entry.

mod held;
mod macros;

use std::collections::BTreeMap;
use std::path::PathBuf;

use bellwether_text::quantity::Unit;

pub(crate) use self::held::{Held, form_of};
pub(crate) use self::macros::{definition, layer, tables};
use super::error::ConfigError;
use super::origin::Setting;

/// Definition of one key. `T` holds the value in force.
pub(crate) struct Definition<T> {
    /// The key in its table; with the name of the table, such as `reporters.health`, if there is only one such table.
    pub(crate) key: &'static str,
    pub(crate) form: Form,
    pub(crate) options: Options,
    /// Reads the value in force; `None` if it is not set.
    pub(crate) read: fn(&T, &str) -> Option<Value>,
    /// Stores a value, unless that takes more than a conversion: see [`Held::of`].
    pub(crate) write: fn(&mut T, Value, &str),
    /// Copies the value from another `T`.
    pub(crate) copy: fn(&mut T, &T),
}

/// Options of a key.
pub(crate) struct Options {
    /// The accepted range of a number.
    pub(crate) range: Option<Bounds>,
    /// Whether a running node uses a changed value only after a restart.
    pub(crate) at_restart: bool,
    /// The meaning of an absent value: `off`, or a description for `config show`.
    pub(crate) unset: &'static str,
    /// The flag of `bellwether start`.
    pub(crate) flag: Option<Flag>,
    pub(crate) texts: Texts,
}

/// How the texts of a key are read from a file.
#[derive(Clone, Copy)]
pub(crate) enum Texts {
    /// Without the white space around them.
    Trimmed,
    /// With all their white space.
    Verbatim,
    /// A number counts as its digits, and a single value as a list.
    OrNumbers,
}

impl Options {
    pub(crate) const NONE: Self = Self {
        range: None,
        at_restart: false,
        unset: "",
        flag: None,
        texts: Texts::Trimmed,
    };
}

/// The accepted range of a number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) min: u64,
    pub(crate) max: u64,
    pub(crate) unit: &'static str,
}

/// The range of a definition.
pub(crate) const fn within(min: u64, max: u64, unit: &'static str) -> Option<Bounds> {
    Some(Bounds { min, max, unit })
}

/// A flag of `bellwether start`, which sets one key.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// Name of the flag, without the dashes before it.
    pub name: &'static str,
    /// The name of its value in the help; empty if it has none, and sets `true`.
    pub value_name: &'static str,
    /// Help text of the flag.
    pub help: &'static str,
}

/// The flag of a definition.
pub(crate) const fn flag(name: &'static str, value_name: &'static str, help: &'static str) -> Option<Flag> {
    Some(Flag { name, value_name, help })
}

/// How the value of a key is written.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// `true` or `false`.
    Flag,
    /// A whole number, in the unit that the key names.
    Number,
    /// A number that may have a fraction.
    Decimal,
    /// A text.
    Text,
    /// The path of a file or directory.
    Path,
    /// A list of texts.
    Texts,
}

/// The value of a key, as given or as shown.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum Value {
    /// See [`Form::Flag`].
    Flag(bool),
    /// See [`Form::Number`].
    Number(u64),
    /// See [`Form::Decimal`].
    Decimal(f64),
    /// See [`Form::Text`].
    Text(String),
    /// See [`Form::Path`].
    Path(PathBuf),
    /// See [`Form::Texts`].
    Texts(Vec<String>),
}

impl PartialEq for Value {
    /// Decimals are equal if their bits are, so that NaN equals itself.
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Flag(one), Self::Flag(two)) => one == two,
            (Self::Number(one), Self::Number(two)) => one == two,
            (Self::Decimal(one), Self::Decimal(two)) => one.to_bits() == two.to_bits(),
            (Self::Text(one), Self::Text(two)) => one == two,
            (Self::Path(one), Self::Path(two)) => one == two,
            (Self::Texts(one), Self::Texts(two)) => one == two,
            _ => false,
        }
    }
}

impl Eq for Value {}

impl<T> Definition<T> {
    /// The table: `reporters`; empty if the key does not name it.
    pub(crate) fn table(&self) -> &'static str {
        self.key.split_once('.').map_or("", |(table, _)| table)
    }

    /// The key within its table: `health`.
    pub(crate) fn name(&self) -> &'static str {
        self.key.split_once('.').map_or(self.key, |(_, name)| name)
    }

    /// The environment variable without `BELLWETHER_`: `REPORTERS_HEALTH`.
    pub(crate) fn variable(&self) -> String {
        variable(self.key)
    }

    pub(crate) fn read(&self, settings: &T) -> Option<Value> {
        (self.read)(settings, self.key)
    }

    /// Validates a value and stores it.
    pub(crate) fn write(
        &self,
        settings: &mut T,
        value: Value,
        setting: impl FnOnce() -> Setting,
    ) -> Result<(), ConfigError> {
        self.check(&value, setting)?;
        (self.write)(settings, value, self.key);
        Ok(())
    }

    /// Checks that a number is in its range. NaN is out of every range.
    pub(crate) fn check(&self, value: &Value, setting: impl FnOnce() -> Setting) -> Result<(), ConfigError> {
        let Some(Bounds { min, max, unit }) = self.options.range else {
            return Ok(());
        };
        match *value {
            Value::Number(value) if !(min..=max).contains(&value) => Err(ConfigError::OutOfRange {
                setting: setting(),
                value,
                min,
                max,
                unit,
            }),
            Value::Decimal(value) if !(min as f64..=max as f64).contains(&value) => {
                Err(ConfigError::DecimalOutOfRange {
                    setting: setting(),
                    value,
                    min,
                    max,
                    unit,
                })
            }
            _ => Ok(()),
        }
    }
}

/// The environment variable of a dotted key, without `BELLWETHER_`.
pub(crate) fn variable(key: &str) -> String {
    key.replace('.', "_").to_uppercase()
}

/// The unit of a number, which its key names: `drain_timeout_ms`, `queue_bytes`.
pub(crate) fn unit_of(key: &str) -> Unit {
    match key {
        _ if key.ends_with("_ms") => Unit::Milliseconds,
        _ if key.ends_with("_s") => Unit::Seconds,
        _ if key.contains("bytes") => Unit::Bytes,
        _ => Unit::Count,
    }
}

/// The settings of one table as a layer gave them.
pub(crate) trait Given {
    /// Returns the value of a definition's key, if it was given.
    fn value(&self, key: &str) -> Option<Value>;

    /// Sets the value of a definition's key.
    fn set(&mut self, key: &'static str, value: Value);

    /// The keys that were given.
    fn keys(&self) -> Vec<&'static str>;

    /// Takes values from a weaker layer where this layer has none.
    fn fill_from(&mut self, weaker: &mut Self);

    /// Validates the values and stores them in `settings`.
    fn apply<T>(
        &self,
        definitions: &[Definition<T>],
        settings: &mut T,
        setting: impl Fn(&str) -> Setting,
    ) -> Result<(), ConfigError> {
        for definition in definitions {
            if let Some(value) = self.value(definition.key) {
                definition.write(settings, value, || setting(definition.key))?;
            }
        }
        Ok(())
    }
}

/// The settings of tables as one layer gave them, by key; those that were not given have no entry. Only a file or the
/// environment fills it. Programs set the fields of [`Config`](super::Config) instead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableLayer {
    values: BTreeMap<&'static str, Value>,
}

impl Given for TableLayer {
    fn value(&self, key: &str) -> Option<Value> {
        self.values.get(key).cloned()
    }

    fn set(&mut self, key: &'static str, value: Value) {
        self.values.insert(key, value);
    }

    fn keys(&self) -> Vec<&'static str> {
        self.values.keys().copied().collect()
    }

    fn fill_from(&mut self, weaker: &mut Self) {
        for (key, value) in std::mem::take(&mut weaker.values) {
            self.values.entry(key).or_insert(value);
        }
    }
}
