//! The environment layer.

use std::ffi::OsString;
use std::path::PathBuf;

use bellwether_broker::InstanceSettings;
use bellwether_message::Instance;
use bellwether_text::{nearest, value};
use zeroize::Zeroizing;

use super::Config;
use super::definition::{Definition, Form, Given, Value, unit_of, variable};
use super::error::{ConfigError, hint};
use super::instance::{INSTANCE, instance_key};
use super::integration::INTEGRATION;
use super::layer::{Layer, NODE};
use super::limits::LIMITS;
use super::origin::{Origin, Setting};
use super::secrets::SecretSource;

/// Prefix of all environment variables except the two for the secret.
const PREFIX: &str = "BELLWETHER_";

/// Variables without their [`PREFIX`] that the program uses: the file to read, the options with which it connects to a
/// node, and what `bellwether reply`, `bellwether work` and `bellwether lock` pass to their commands.
const VARIABLES_OF_PROGRAM: &str = "CONFIG NODE TOKEN TOKEN_FILE CA CONTEXT ID INSTANCE TOPIC EVENT CONTENT_TYPE \
                                    ORIGINATING_NODE REPORTING_NODE CORRELATION_ID REPLY_TO GROUP JOB DELIVERY \
                                    LOCK_REVISION";
/// Beginning of the variables in which `bellwether work` passes the headers of a message.
const HEADER_PREFIX: &str = "HEADER_";

impl Layer {
    /// Reads the settings in environment variables, and ignores all other variables.
    ///
    /// | variable | sets |
    /// | --- | --- |
    /// | `BELLWETHER_LISTEN` | the key `listen`, and in the same way every other key above the tables |
    /// | `BELLWETHER_EVENTS_QUEUE_MESSAGES` | a setting of an instance |
    /// | `BELLWETHER_REPORTERS_HEALTH` | a setting of `integration`, `reporters`, `health_monitoring`, `alerting` or `proxy` |
    /// | `BELLWETHER_LIMITS_CONNECTIONS` | a limit |
    /// | `SECRET_KEY_BASE`, `SECRET_KEY_BASE_FILE` | the cluster secret, or the file that contains it |
    ///
    /// White space and quotes around a value are not part of it. Elements of a list are separated by commas, semicolons
    /// or white space; an empty text is an empty list. All other empty variables count as unset. Numbers may have a
    /// unit, such as `10s` or `64MiB`.
    ///
    /// Thresholds, endpoints, checks, tags, settings of single stores and access control can only be set in a file.
    /// `BELLWETHER_CONFIG`, `BELLWETHER_NODE` and the other variables of the program are left to it.
    ///
    /// Pass `std::env::vars_os()`: `vars()` panics if any variable is not Unicode.
    ///
    /// # Errors
    /// An unknown variable that begins with `BELLWETHER_`, except those that Kubernetes sets for a service of that
    /// name; an invalid number or flag; a value that is not Unicode; both variables for the secret.
    pub fn from_environment<K, V>(vars: impl IntoIterator<Item = (K, V)>) -> Result<Self, ConfigError>
    where
        K: Into<OsString>,
        V: Into<OsString>,
    {
        let mut layer = Self::default();
        for (name, value) in vars {
            // Names that are not Unicode cannot be ours.
            let Ok(name) = name.into().into_string() else { continue };
            layer.take_variable(&name, value.into())?;
        }
        Ok(layer)
    }

    fn take_variable(&mut self, name: &str, value: OsString) -> Result<(), ConfigError> {
        let Some(short) = name.strip_prefix(PREFIX) else {
            return match name {
                "SECRET_KEY_BASE" => {
                    let secret = Zeroizing::new(value.into_encoded_bytes());
                    self.take_secret(SecretSource::Value(secret), name)
                }
                "SECRET_KEY_BASE_FILE" => self.take_secret(SecretSource::File(tidy(value).into()), name),
                _ => Ok(()),
            };
        };
        let value = tidy(value);
        let plain = with_variables().find(|definition| definition.variable() == short);
        // An empty list is a value. All other empty variables count as unset, because templates for containers set them
        // for settings that were not configured.
        if value.is_empty() && plain.is_none_or(|definition| definition.form != Form::Texts) {
            return Ok(());
        }
        let spelling = value.to_string_lossy().into_owned();
        let key = if let Some(definition) = plain {
            self.set(definition.key, parse(definition.form, definition.key, name, value)?);
            definition.key.to_owned()
        } else if let Some((instance, definition)) = instance_setting(short) {
            let key = instance_key(instance, definition.key);
            let value = parse(definition.form, &key, name, value)?;
            self.instances.entry(instance).or_default().set(definition.key, value);
            key
        } else if let Some(definition) = INTEGRATION.iter().find(|definition| definition.variable() == short) {
            let value = parse(definition.form, definition.key, name, value)?;
            self.integration.set(definition.key, value);
            definition.key.to_owned()
        } else if let Some(definition) = LIMITS.iter().find(|definition| definition.variable() == short) {
            let value = parse(definition.form, definition.key, name, value)?;
            self.limits.set(definition.key, value);
            definition.key.to_owned()
        } else if VARIABLES_OF_PROGRAM.split(' ').any(|known| known == short)
            || short.starts_with(HEADER_PREFIX)
            || is_set_by_kubernetes(short, &value)
        {
            return Ok(());
        } else {
            return Err(ConfigError::UnknownVariable {
                variable: name.to_owned(),
                hint: variable_hint(short),
            });
        };
        self.origins.note_spelling(&key, &spelling);
        self.origins.insert(key, Origin::Variable(name.to_owned()));
        Ok(())
    }

    /// Takes the secret of a variable. Of two variables, one may be empty.
    fn take_secret(&mut self, source: SecretSource, variable: &str) -> Result<(), ConfigError> {
        match &self.secret {
            Some(_) if source.is_empty() => return Ok(()),
            Some(other) if !other.is_empty() => return Err(ConfigError::SecretTwice),
            _ => self.secret = Some(source),
        }
        self.origins
            .insert("secret_file", Origin::Variable(variable.to_owned()));
        Ok(())
    }
}

/// The keys above the tables that have a variable named after them: all but the secret.
fn with_variables() -> impl Iterator<Item = &'static Definition<Config>> {
    NODE.iter().filter(|definition| definition.key != "secret_file")
}

/// Finds the instance and key of a variable given without [`PREFIX`]: `EVENTS_QUEUE_BYTES`.
fn instance_setting(short: &str) -> Option<(Instance, &'static Definition<InstanceSettings>)> {
    let (instance, key) = short.split_once('_')?;
    let instance = Instance::ALL
        .into_iter()
        .find(|known| variable(known.name()) == instance)?;
    let definition = INSTANCE.iter().find(|definition| definition.variable() == key)?;
    Some((instance, definition))
}

/// Removes white space and quotes around a value: files with variables are written for a shell, systemd or docker,
/// which treat both differently.
fn tidy(value: OsString) -> OsString {
    value
        .to_str()
        .map_or_else(|| value.clone(), |text| value::unquote(text).into())
}

/// Parses the value of a variable in the form that its key requires.
fn parse(form: Form, key: &str, variable: &str, value: OsString) -> Result<Value, ConfigError> {
    let refuse = |expected: &str, text: &str| ConfigError::WrongType {
        setting: Setting {
            key: key.to_owned(),
            origin: Origin::Variable(variable.to_owned()),
        },
        expected: expected.to_owned(),
        found: format!("`{text}`"),
    };
    if form == Form::Path {
        let path = PathBuf::from(value);
        return match has_remark(&path.to_string_lossy()) && !path.exists() {
            true => Err(refuse("a path without a remark behind it", &path.to_string_lossy())),
            false => Ok(Value::Path(path)),
        };
    }
    let text = value.into_string().map_err(|_| ConfigError::NotUnicode {
        variable: variable.to_owned(),
    })?;
    let (value, expected) = match form {
        Form::Flag => (value::flag(&text).map(Value::Flag), "true or false"),
        Form::Number => {
            let unit = unit_of(key);
            (unit.parse_setting(&text).map(Value::Number), unit.expected())
        }
        Form::Decimal => (text.parse().ok().map(Value::Decimal), "a number"),
        Form::Texts => return Ok(Value::Texts(value::list(&text).map(str::to_owned).collect())),
        Form::Text | Form::Path => return Ok(Value::Text(text)),
    };
    value.ok_or_else(|| refuse(expected, &text))
}

/// Recognises `PATH # remark`. A shell removes the remark, but systemd and docker take it for a part of the name.
fn has_remark(path: &str) -> bool {
    path.split_whitespace().skip(1).any(|word| word.starts_with('#'))
}

/// Suggests the nearest variable. If none is near, lists those without a table and describes the others.
fn variable_hint(short: &str) -> String {
    if short.starts_with("THRESHOLD") {
        return "thresholds are set in the configuration file, each in a table [[thresholds]]".to_owned();
    }
    if short.starts_with("ENDPOINTS") {
        return "endpoints are set in the configuration file, each in a table [[endpoints]]".to_owned();
    }
    if short.starts_with("ACCESS") {
        return "access control is set in the configuration file, in the table [access]".to_owned();
    }
    let plain: Vec<String> = with_variables().map(Definition::variable).collect();
    let mut tabled: Vec<String> = INTEGRATION.iter().map(Definition::variable).collect();
    tabled.extend(LIMITS.iter().map(Definition::variable));
    for instance in Instance::ALL {
        let variables = INSTANCE
            .iter()
            .map(|key| format!("{}_{}", variable(instance.name()), key.variable()));
        tabled.extend(variables);
    }
    let plain = || plain.iter().map(String::as_str).chain(["CONFIG", "NODE"]);
    let all = plain().chain(tabled.iter().map(String::as_str));
    match nearest(short, all) {
        Some(near) => hint(PREFIX, short, [near]),
        None => format!(
            "{}, or a setting of a table, such as {PREFIX}INTEGRATION_ENABLED or {PREFIX}EVENTS_QUEUE_BYTES",
            hint(PREFIX, short, plain())
        ),
    }
}

/// Whether Kubernetes (or Docker's links before it) sets this variable in every container for a service whose name
/// begins with `bellwether`: `…SERVICE_HOST`, `…SERVICE_PORT`, `…SERVICE_PORT_HTTP`, `…PORT_7480_TCP…`, and `…PORT`
/// with a URL as its value. If these were refused, a node could not start in the most common deployment.
fn is_set_by_kubernetes(short: &str, value: &OsString) -> bool {
    let name = format!("_{short}");
    let numbered = |rest: &str| rest.starts_with(|c: char| c.is_ascii_digit());
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.split("_PORT_").skip(1).any(numbered)
        || name.ends_with("_PORT") && value.to_string_lossy().contains("://")
}
