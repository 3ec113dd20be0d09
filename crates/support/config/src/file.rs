//! The file layer: a TOML file.

mod hints;
mod source;

use std::path::{Path, PathBuf};

use bellwether_message::Topic;
use toml::de::DeTable;

use self::source::{Entry, Source, tables};
use super::access::{AccessLayer, PrincipalLayer};
use super::checks::CHECK;
use super::definition::{Definition, Form, Given, Texts, Value};
use super::endpoints::{ENDPOINT, EndpointLayer};
use super::error::ConfigError;
use super::instance::INSTANCE;
use super::integration::resources::{RESOURCE, RESOURCE_NAMES};
use super::integration::store_monitoring::{STORE, STORES};
use super::integration::{INTEGRATION, is_table};
use super::layer::{Layer, NODE};
use super::limits::LIMITS;
use super::thresholds::{THRESHOLD, ThresholdLayer};

/// Largest configuration file, in bytes. One with all principals and thresholds that a node accepts has some 300 KB.
const FILE_BYTES_MAX: usize = 1 << 20;

const TEXTS: &str = "a list of strings, [\"…\", \"…\"]";
const IDS: &str = "a list of numbers, [1000, 1001]";

impl Layer {
    /// Reads and parses a configuration file. [`EXAMPLE`](super::EXAMPLE) documents its keys.
    ///
    /// # Errors
    /// If the file cannot be read or has more than 1 MiB, and as [`Layer::from_toml`].
    pub fn read(file: &Path) -> Result<Self, ConfigError> {
        let text = bellwether_text::read_text(file, FILE_BYTES_MAX).map_err(|source| ConfigError::Unreadable {
            file: file.to_owned(),
            source,
        })?;
        Self::from_toml(&text, file)
    }

    /// Parses the text of a configuration file. `file` is only used to name it in errors.
    ///
    /// # Errors
    /// The first syntax error, unknown key or instance, or value of the wrong type, with its line.
    /// [`Config::resolve`](super::Config::resolve) checks ranges and addresses later.
    pub fn from_toml(text: &str, file: &Path) -> Result<Self, ConfigError> {
        let source = Source::new(text, file);
        let table = DeTable::parse(text).map_err(|error| ConfigError::Syntax {
            file: file.to_owned(),
            line: source.line(error.span().map_or(0, |span| span.start)),
            message: error.message().to_owned(),
        })?;
        let mut layer = Self::default();
        for entry in source.entries(table.get_ref(), "") {
            layer.take(&source, entry)?;
        }
        Ok(layer)
    }

    fn take(&mut self, source: &Source<'_>, entry: Entry<'_>) -> Result<(), ConfigError> {
        match entry.key {
            "access" => self.take_access(source, &entry)?,
            "endpoints" => self.endpoints = Some(self.take_endpoints(source, &entry)?),
            "thresholds" => self.thresholds = Some(self.take_thresholds(source, &entry)?),
            "instances" => return self.take_instances(source, &entry),
            "resources" => return self.take_resources(source, &entry),
            "tags" => return self.take_tags(source, &entry),
            "checks" => return self.take_checks(source, &entry),
            "limits" => {
                self.limits = self.take_table(source, &entry, LIMITS)?;
                return Ok(());
            }
            table if is_table(table) => {
                let mut given = self.take_table(source, &entry, INTEGRATION)?;
                self.integration.fill_from(&mut given);
                return Ok(());
            }
            key => {
                let Some(definition) = NODE.iter().find(|definition| definition.key == key) else {
                    return Err(source.unknown_key(&entry, hints::above_the_tables(key)));
                };
                let value = self.take_value(source, &entry, definition)?;
                self.set(definition.key, value);
            }
        }
        self.origins.insert(entry.path, entry.origin);
        Ok(())
    }

    /// Parses a table with the keys of `definitions`. If the definitions belong to several tables, only the keys of
    /// this table count.
    fn take_table<L: Given + Default, T>(
        &mut self,
        source: &Source<'_>,
        table: &Entry<'_>,
        definitions: &'static [Definition<T>],
    ) -> Result<L, ConfigError> {
        let mut layer = L::default();
        let of_table = definitions
            .iter()
            .filter(|known| ["", table.key].contains(&known.table()));
        let of_table: Vec<_> = of_table.collect();
        let further_keys: &[&str] = if table.path.starts_with("thresholds[") {
            &["labels"]
        } else {
            &[]
        };
        for entry in source.entries(table.table()?, &format!("{}.", table.path)) {
            if entry.path == STORES {
                self.take_stores(source, &entry)?;
                continue;
            }
            if further_keys.contains(&entry.key) {
                continue;
            }
            let Some(definition) = of_table.iter().find(|known| known.name() == entry.key) else {
                let names = of_table
                    .iter()
                    .map(|known| known.name())
                    .chain(further_keys.iter().copied());
                return Err(source.unknown_key(&entry, hints::in_table(&table.path, entry.key, names)));
            };
            layer.set(definition.key, self.take_value(source, &entry, definition)?);
            self.origins.insert(entry.path, entry.origin);
        }
        Ok(layer)
    }

    /// Parses a value in the form that its key requires. The elements of a list have origins of their own.
    fn take_value<T>(
        &mut self,
        source: &Source<'_>,
        entry: &Entry<'_>,
        definition: &Definition<T>,
    ) -> Result<Value, ConfigError> {
        let texts = definition.options.texts;
        match definition.form {
            Form::Flag => entry.flag().map(Value::Flag),
            Form::Number => {
                if let Some(text) = entry.spelling() {
                    self.origins.note_spelling(&entry.path, text);
                }
                entry.number().map(Value::Number)
            }
            Form::Decimal => entry.decimal().map(Value::Decimal),
            Form::Text => entry.text_as(texts).map(Value::Text),
            Form::Path => entry.text().map(|path| Value::Path(path.into())),
            Form::Texts if matches!(texts, Texts::OrNumbers) && entry.list(TEXTS).is_err() => {
                Ok(Value::Texts(vec![entry.text_as(texts)?]))
            }
            Form::Texts => self
                .take_list(source, entry, TEXTS, |_, element| element.text_as(texts))
                .map(Value::Texts),
        }
    }

    fn take_texts(&mut self, source: &Source<'_>, list: &Entry<'_>) -> Result<Vec<String>, ConfigError> {
        self.take_list(source, list, TEXTS, |_, element| element.text())
    }

    /// Parses each element of a list with `take`.
    fn take_list<T>(
        &mut self,
        source: &Source<'_>,
        list: &Entry<'_>,
        expected: &str,
        take: impl Fn(&mut Self, &Entry<'_>) -> Result<T, ConfigError>,
    ) -> Result<Vec<T>, ConfigError> {
        let mut taken = Vec::new();
        for (index, element) in list.list(expected)?.iter().enumerate() {
            let element = source.element(list, index, element);
            taken.push(take(self, &element)?);
            self.origins.insert(element.path, element.origin);
        }
        Ok(taken)
    }

    fn take_instances(&mut self, source: &Source<'_>, table: &Entry<'_>) -> Result<(), ConfigError> {
        for entry in source.entries(table.table()?, "instances.") {
            let instance = hints::instance(entry.key).map_err(|hint| ConfigError::UnknownInstance {
                file: source.file.to_owned(),
                line: entry.line,
                name: entry.key.to_owned(),
                hint,
            })?;
            let layer = self.take_table(source, &entry, INSTANCE)?;
            self.instances.insert(instance, layer);
        }
        Ok(())
    }

    fn take_stores(&mut self, source: &Source<'_>, table: &Entry<'_>) -> Result<(), ConfigError> {
        for entry in source.entries(table.table()?, &format!("{STORES}.")) {
            if Topic::check(entry.key).is_err() || entry.key.contains(':') {
                let hint = "the name of a store is one level of a topic, such as `orders`".to_owned();
                return Err(source.unknown_key(&entry, hint));
            }
            let layer = self.take_table(source, &entry, STORE)?;
            self.stores.insert(entry.key.to_owned(), layer);
        }
        Ok(())
    }

    fn take_resources(&mut self, source: &Source<'_>, table: &Entry<'_>) -> Result<(), ConfigError> {
        for mut entry in source.entries(table.table()?, "resources.") {
            // As the kernel lists a mount point: without a slash at the end.
            let name = PathBuf::from_iter(Path::new(entry.key).components())
                .display()
                .to_string();
            if !name.starts_with('/') && !RESOURCE_NAMES.contains(&name.as_str()) {
                let names = RESOURCE_NAMES.join(", ");
                let hint = format!("the resources are {names}, and mount points, as in [resources.\"/srv/data\"]");
                return Err(source.unknown_key(&entry, hint));
            }
            if self.resources.contains_key(&name) {
                return Err(source.unknown_key(&entry, format!("`{name}` has a table already; merge the two")));
            }
            entry.path = format!("resources.{name}");
            let layer = self.take_table(source, &entry, RESOURCE)?;
            self.resources.insert(name, layer);
        }
        Ok(())
    }

    fn take_tags(&mut self, source: &Source<'_>, table: &Entry<'_>) -> Result<(), ConfigError> {
        for entry in source.entries(table.table()?, "tags.") {
            if entry.spelling().is_none() && NODE.iter().any(|setting| setting.key == entry.key) {
                return Err(source.unknown_key(&entry, hints::above_the_tables(entry.key)));
            }
            self.tags.insert(entry.key.to_owned(), entry.text()?);
            self.origins.insert(entry.path, entry.origin);
        }
        Ok(())
    }

    fn take_checks(&mut self, source: &Source<'_>, table: &Entry<'_>) -> Result<(), ConfigError> {
        for entry in source.entries(table.table()?, "checks.") {
            let layer = self.take_table(source, &entry, CHECK)?;
            self.checks.insert(entry.key.to_owned(), layer);
            self.origins.insert(entry.path, entry.origin);
        }
        Ok(())
    }

    fn take_endpoints(&mut self, source: &Source<'_>, list: &Entry<'_>) -> Result<Vec<EndpointLayer>, ConfigError> {
        self.take_list(source, list, &tables(&list.path), |this, table| {
            this.take_table(source, table, ENDPOINT)
        })
    }

    fn take_thresholds(&mut self, source: &Source<'_>, list: &Entry<'_>) -> Result<Vec<ThresholdLayer>, ConfigError> {
        self.take_list(source, list, &tables(&list.path), |this, table| {
            let mut threshold: ThresholdLayer = this.take_table(source, table, THRESHOLD)?;
            for entry in source.entries(table.table()?, &format!("{}.", table.path)) {
                if entry.key == "labels" {
                    for label in source.entries(entry.table()?, &format!("{}.", entry.path)) {
                        threshold
                            .labels
                            .insert(label.key.to_owned(), label.text_as(Texts::Verbatim)?);
                    }
                    this.origins.insert(entry.path, entry.origin);
                }
            }
            Ok(threshold)
        })
    }

    fn take_access(&mut self, source: &Source<'_>, table: &Entry<'_>) -> Result<(), ConfigError> {
        let mut layer = AccessLayer::default();
        for entry in source.entries(table.table()?, "access.") {
            match entry.key {
                "anonymous" => layer.anonymous = Some(self.take_texts(source, &entry)?),
                "revoked_tokens" => layer.revoked_tokens = Some(entry.text()?.into()),
                "principals" => {
                    layer.principals = self.take_list(source, &entry, &tables(&entry.path), |this, element| {
                        this.take_principal(source, element)
                    })?;
                }
                _ => return Err(source.unknown_key(&entry, hints::in_access(entry.key))),
            }
            self.origins.insert(entry.path, entry.origin);
        }
        self.access = Some(layer);
        Ok(())
    }

    fn take_principal(&mut self, source: &Source<'_>, table: &Entry<'_>) -> Result<PrincipalLayer, ConfigError> {
        let mut layer = PrincipalLayer::default();
        for entry in source.entries(table.table()?, &format!("{}.", table.path)) {
            match entry.key {
                "name" => layer.name = Some(entry.text()?),
                "uid" => layer.uid = self.take_list(source, &entry, IDS, |_, element| element.number())?,
                "gid" => layer.gid = self.take_list(source, &entry, IDS, |_, element| element.number())?,
                "look" => layer.look = Some(entry.flag()?),
                "administer" => layer.administer = Some(entry.flag()?),
                "administer_endpoints" => layer.administer_endpoints = Some(entry.flag()?),
                "limits" => layer.limits = self.take_table(source, &entry, LIMITS)?,
                "allow_publish" => layer.allow_publish = self.take_texts(source, &entry)?,
                "allow_subscribe" => layer.allow_subscribe = self.take_texts(source, &entry)?,
                "deny_publish" => layer.deny_publish = self.take_texts(source, &entry)?,
                "deny_subscribe" => layer.deny_subscribe = self.take_texts(source, &entry)?,
                key => return Err(source.unknown_key(&entry, hints::in_principal(key))),
            }
            self.origins.insert(entry.path, entry.origin);
        }
        Ok(layer)
    }
}
