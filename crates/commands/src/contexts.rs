//! Contexts: named connections to nodes, stored in the user's configuration directory.
//!
//! Each context is a file `bellwether/contexts/NAME.toml`; `bellwether/context` names the selected one. Only the user
//! can read them, since a context may hold a token.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::Context as _;
use bellwether_store::replace_private_file;
use bellwether_text::read_text;

use crate::connect::Context;
use crate::failure::Failure;

/// Longest name of a context, in bytes.
const MAX_NAME_BYTES: usize = 64;
/// Largest file of a context. It may contain a token of 8 KiB.
const MAX_FILE_BYTES: usize = 64 << 10;

/// Name of a context: lower-case letters, digits, `-` and `_`, so that it is a valid file name everywhere.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ContextName(String);

impl FromStr for ContextName {
    type Err = ContextNameError;

    fn from_str(text: &str) -> Result<Self, ContextNameError> {
        let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
        let begins = text.starts_with(|first: char| first.is_ascii_alphanumeric());
        if begins && text.len() <= MAX_NAME_BYTES && text.bytes().all(is_plain) {
            Ok(Self(text.to_owned()))
        } else {
            Err(ContextNameError)
        }
    }
}

impl fmt::Display for ContextName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The text is not a valid name of a context.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("the name of a context has only a-z, 0-9, `-` and `_` and begins with a letter or digit, such as `prod-eu`")]
pub(crate) struct ContextNameError;

/// The stored contexts of a user.
#[derive(Debug)]
pub(crate) struct Contexts {
    folder: PathBuf,
}

impl Contexts {
    /// The contexts in `$XDG_CONFIG_HOME/bellwether`, or else in `~/.config/bellwether`.
    pub(crate) fn of_user() -> Result<Self, Failure> {
        // The XDG Base Directory Specification requires that a relative path is ignored.
        let configured = std::env::var_os("XDG_CONFIG_HOME")
            .map(PathBuf::from)
            .filter(|path| path.is_absolute());
        let in_home = || std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".config"));
        match configured.or_else(in_home) {
            Some(folder) => Ok(Self::at(folder.join("bellwether"))),
            None => Err(Failure::misuse(
                "contexts are stored in $XDG_CONFIG_HOME or $HOME/.config, but neither variable is set",
            )),
        }
    }

    pub(crate) fn at(folder: PathBuf) -> Self {
        Self { folder }
    }

    /// The names of all contexts, in order.
    pub(crate) fn names(&self) -> Result<Vec<ContextName>, Failure> {
        let folder = self.folder.join("contexts");
        let entries = match std::fs::read_dir(&folder) {
            Err(err) if err.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| format!("cannot read {}", folder.display()))?,
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry.with_context(|| format!("cannot read {}", folder.display()))?;
            let file = entry.file_name();
            let name = file.to_str().and_then(|name| name.strip_suffix(".toml"));
            names.extend(name.and_then(|name| name.parse().ok()));
        }
        names.sort();
        Ok(names)
    }

    /// The context that commands use if none is named.
    pub(crate) fn selected(&self) -> Result<Option<ContextName>, Failure> {
        let file = self.folder.join("context");
        match read_text(&file, MAX_FILE_BYTES) {
            Err(err) if err.kind() == ErrorKind::NotFound => Ok(None),
            Err(err) => Err(anyhow::Error::new(err)
                .context(format!("cannot read {}", file.display()))
                .into()),
            Ok(text) if text.trim().is_empty() => Ok(None),
            Ok(text) => {
                let name = text.trim().parse();
                Ok(Some(name.with_context(|| format!("{} is invalid", file.display()))?))
            }
        }
    }

    pub(crate) fn read(&self, name: &ContextName) -> Result<Context, Failure> {
        let file = self.file(name);
        let text = match read_text(&file, MAX_FILE_BYTES) {
            Err(err) if err.kind() == ErrorKind::NotFound => return Err(self.unknown(name)),
            text => text.with_context(|| format!("cannot read {}", file.display()))?,
        };
        // The full text of a TOML error quotes the line, which may hold the token.
        let context: Context = toml::from_str(&text).map_err(|err: toml::de::Error| {
            let line = err
                .span()
                .map_or(1, |span| text[..span.start.min(text.len())].lines().count().max(1));
            Failure::new(format!(
                "{} is invalid at line {line}: {}",
                file.display(),
                err.message()
            ))
        })?;
        match context.node {
            Some(_) => Ok(context),
            None => Err(Failure::new(format!("{} names no `node`", file.display()))),
        }
    }

    /// Writes a context, replacing one of the same name.
    pub(crate) fn add(&self, name: &ContextName, context: &Context) -> Result<(), Failure> {
        let text = toml::to_string(context).context("the context cannot be written as TOML")?;
        self.write(&self.file(name), &text)
    }

    pub(crate) fn select(&self, name: &ContextName) -> Result<(), Failure> {
        if !self.file(name).exists() {
            return Err(self.unknown(name));
        }
        self.write(&self.folder.join("context"), &format!("{name}\n"))
    }

    /// Removes a context, and the selection if it was selected.
    pub(crate) fn remove(&self, name: &ContextName) -> Result<(), Failure> {
        match std::fs::remove_file(self.file(name)) {
            Err(err) if err.kind() == ErrorKind::NotFound => return Err(self.unknown(name)),
            removed => removed.with_context(|| format!("cannot remove {}", self.file(name).display()))?,
        }
        if self.selected()?.as_ref() == Some(name) {
            let file = self.folder.join("context");
            std::fs::remove_file(&file).with_context(|| format!("cannot remove {}", file.display()))?;
        }
        Ok(())
    }

    fn file(&self, name: &ContextName) -> PathBuf {
        self.folder.join("contexts").join(format!("{name}.toml"))
    }

    fn unknown(&self, name: &ContextName) -> Failure {
        let known: Vec<String> = self
            .names()
            .unwrap_or_default()
            .iter()
            .map(ToString::to_string)
            .collect();
        let hint = match known[..] {
            [] => "There are no contexts yet: create one with `bellwether context add`.".to_owned(),
            _ => format!("Existing contexts: {}.", known.join(", ")),
        };
        Failure::new(format!("there is no context `{name}`")).hint(hint)
    }

    /// Replaces a file, which only the user can read.
    fn write(&self, file: &Path, text: &str) -> Result<(), Failure> {
        let written = std::fs::create_dir_all(file.parent().unwrap_or(&self.folder))
            .and_then(|()| replace_private_file(file, text.as_bytes(), |_| Ok(())));
        Ok(written.with_context(|| format!("cannot write {}", file.display()))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> ContextName {
        text.parse().unwrap()
    }

    fn context() -> Context {
        Context {
            node: Some("https://node.example".parse().unwrap()),
            token: Some("s3cret".into()),
            token_file: None,
            ca: Some("/ca.pem".into()),
            description: Some("the \"real\" one".to_owned()),
        }
    }

    #[test]
    fn a_context_name_cannot_be_a_path() {
        for text in ["prod", "prod-eu_2", "7"] {
            assert_eq!(name(text).to_string(), text);
        }
        for text in ["", "..", "a/b", "a.b", "-a", "_a", "Prod", "é", &"x".repeat(65)] {
            assert!(text.parse::<ContextName>().is_err(), "{text}");
        }
    }

    #[test]
    fn contexts_are_added_read_selected_and_removed() {
        let folder = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(folder.path().join("bellwether"));
        assert!(contexts.names().unwrap().is_empty());
        assert_eq!(contexts.selected().unwrap(), None);
        contexts.add(&name("b"), &context()).unwrap();
        let by_file = Context {
            token: None,
            token_file: Some("/run/token".into()),
            ..context()
        };
        contexts.add(&name("a"), &by_file).unwrap();
        assert_eq!(contexts.names().unwrap(), [name("a"), name("b")]);
        assert_eq!(contexts.read(&name("b")).unwrap(), context());
        assert_eq!(contexts.read(&name("a")).unwrap(), by_file);
        contexts.select(&name("b")).unwrap();
        assert_eq!(contexts.selected().unwrap(), Some(name("b")));
        contexts.remove(&name("b")).unwrap();
        assert_eq!(contexts.names().unwrap(), [name("a")]);
        assert_eq!(contexts.selected().unwrap(), None);
        for gone in [contexts.remove(&name("b")), contexts.select(&name("b"))] {
            assert!(
                matches!(gone, Err(Failure::Failed { hint: Some(hint), .. }) if hint == "Existing contexts: a."),
                "it names the existing contexts"
            );
        }
    }

    #[test]
    fn a_file_has_the_form_that_every_release_has_stored() {
        let released = r#"
            description = "the \"real\" one"
            node = "https://node.example:7480"
            token = "s3cret"
            ca = "/ca.pem"
        "#;
        let folder = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(folder.path().to_owned());
        contexts.add(&name("a"), &context()).unwrap();
        let file = folder.path().join("contexts/a.toml");
        let parse = |text: &str| toml::from_str::<toml::Table>(text).unwrap();
        assert_eq!(parse(&std::fs::read_to_string(&file).unwrap()), parse(released));
        std::fs::write(&file, released).unwrap();
        assert_eq!(contexts.read(&name("a")).unwrap(), context());
    }

    #[test]
    fn only_the_user_can_read_the_files() {
        use std::os::unix::fs::PermissionsExt;

        let folder = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(folder.path().to_owned());
        contexts.add(&name("a"), &context()).unwrap();
        contexts.select(&name("a")).unwrap();
        for file in ["contexts/a.toml", "context"] {
            let mode = std::fs::metadata(folder.path().join(file))
                .unwrap()
                .permissions()
                .mode();
            assert_eq!(mode & 0o777, 0o600, "{file}");
        }
    }

    #[test]
    fn an_invalid_file_is_reported_without_its_token() {
        let folder = tempfile::tempdir().unwrap();
        let contexts = Contexts::at(folder.path().to_owned());
        std::fs::create_dir(folder.path().join("contexts")).unwrap();
        for (text, expected) in [
            ("node = \"http://127.0.0.1\"\ntoken = \"s3cret", "line 2"),
            ("node = \"http://127.0.0.1\"\nttoken = \"s3cret\"", "ttoken"),
            ("node = \"127.0.0.1\"\ntoken = \"s3cret\"", "https://HOST:7480"),
            ("token = \"s3cret\"", "node"),
        ] {
            std::fs::write(folder.path().join("contexts/a.toml"), text).unwrap();
            let Err(Failure::Failed { error, .. }) = contexts.read(&name("a")) else {
                panic!("{text}")
            };
            let message = format!("{error:#}");
            assert!(message.contains(expected), "{message}");
            assert!(message.contains("a.toml"), "{message}");
            assert!(!message.contains("s3cret"), "{message}");
        }
    }
}
