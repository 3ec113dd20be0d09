//! The cluster secrets: their sources, and the rules for a valid one.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bellwether_message::MIN_SECRET_BYTES;
use bellwether_text::secret::{self, SecretError};
use bellwether_text::to_utf8;
use zeroize::Zeroizing;

use super::definition::{Form, Held, Value};
use super::error::ConfigError;
use super::origin::Origin;

/// Maximum size of a secret file: some five hundred secrets, where two are usual. It keeps a wrong path (`/dev/zero`, a
/// log file) from filling the memory.
const SECRET_FILE_BYTES_MAX: usize = 64 * 1024;

/// Where Docker mounts the secrets of a container, readable by all its processes (0444), and by no others.
const CONTAINER_SECRETS: [&str; 2] = ["/run/secrets", "/var/run/secrets"];

/// Permission bits that a file with a secret or private key must not have: any for others, and write for its group.
/// Group read is allowed, because systemd credentials and container secrets (0440) reach a service that does not run as
/// root that way. In `/run/secrets`, where Docker mounts the secrets of a container with 0444, others may read it, too.
pub fn refused_secret_mode(file: &Path) -> u32 {
    match CONTAINER_SECRETS.iter().any(|folder| file.starts_with(folder)) {
        true => 0o023,
        false => 0o027,
    }
}

/// The secrets of a cluster. The first signs and all verify, so that a secret can be replaced while the cluster runs.
///
/// Without a secret there is no mesh, and the node serves only clients on its own host. `Debug` prints `[redacted]`.
/// The memory is overwritten on drop.
#[derive(Clone, Default)]
pub struct Secrets(Vec<Zeroizing<Vec<u8>>>);

impl Secrets {
    /// Creates a list of secrets, the signing one first. Duplicates are removed. An empty list means that there is no
    /// mesh.
    ///
    /// # Errors
    /// If a secret has fewer than [`MIN_SECRET_BYTES`] bytes, or repeats a single byte.
    pub fn new<S: Into<Vec<u8>>>(secrets: impl IntoIterator<Item = S>) -> Result<Self, ConfigError> {
        let mut all = Self::default();
        for secret in secrets {
            all.push(Zeroizing::new(secret.into()), Origin::Program)?;
        }
        Ok(all)
    }

    /// Reads a secret file of at most 64 KiB: one secret per line, the signing one first. White space around a secret,
    /// empty lines and lines that begin with `#` are ignored. A byte order mark is not part of a secret, and UTF-16 that
    /// has one is decoded, so that the keys do not depend on the editor. A secret that is not text is taken byte for byte.
    ///
    /// # Errors
    /// If the file cannot be read or contains no secret or an invalid one, or if others have any permission for it or its
    /// group may write it. The group may read it, because systemd credentials and container secrets are delivered that
    /// way, and in `/run/secrets` others may, too. Also if a line is not clearly a secret alone, such as one in quotes.
    pub fn read(file: &Path) -> Result<Self, ConfigError> {
        let mut secrets = Self::default();
        for (secret, origin) in read_lines_by(file, secret::in_line)? {
            secrets.push(secret, origin)?;
        }
        Ok(secrets)
    }

    /// Loads the secrets from the source that a layer gave.
    pub(super) fn load(source: &SecretSource, origin: &Origin) -> Result<Self, ConfigError> {
        match source {
            SecretSource::File(file) if file.as_os_str().is_empty() => Err(ConfigError::SecretTooShort {
                origin: origin.clone(),
                bytes: 0,
            }),
            SecretSource::File(file) => Self::read(file),
            SecretSource::Value(value) => {
                if value.trim_ascii().contains(&b'\n') {
                    return Err(ConfigError::SecretLines { origin: origin.clone() });
                }
                // As in a file, so that a secret does not depend on how it was delivered.
                let secret = secret::check(value).map_err(|problem| ConfigError::SecretForm {
                    origin: origin.clone(),
                    problem,
                })?;
                let mut secrets = Self::default();
                secrets.push(Zeroizing::new(secret.to_vec()), origin.clone())?;
                Ok(secrets)
            }
        }
    }

    fn push(&mut self, secret: Zeroizing<Vec<u8>>, origin: Origin) -> Result<(), ConfigError> {
        if secret.len() < MIN_SECRET_BYTES {
            return Err(ConfigError::SecretTooShort {
                origin,
                bytes: secret.len(),
            });
        }
        if secret.iter().all(|byte| *byte == secret[0]) {
            return Err(ConfigError::SecretUniform { origin });
        }
        if !self.0.contains(&secret) {
            self.0.push(secret);
        }
        Ok(())
    }

    /// The secrets in plain text, the signing one first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.0.iter().map(|secret| secret.as_slice())
    }

    /// Whether both lists have the same secrets in the same order.
    pub fn is_same(&self, other: &Self) -> bool {
        self.0 == other.0
    }

    /// Number of secrets.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no secret, and therefore no mesh.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

/// Reads the lines of a file that has secrets for others than the mesh, by the rules of [`Secrets::read`]. They may
/// have any length.
///
/// # Errors
/// As for [`Secrets::read`].
pub fn read_secret_lines(file: &Path) -> Result<Vec<Zeroizing<Vec<u8>>>, ConfigError> {
    let lines = read_lines_by(file, secret::in_line)?;
    Ok(lines.into_iter().map(|(secret, _)| secret).collect())
}

/// A secret, and the line of the file that it is from.
type Line = (Zeroizing<Vec<u8>>, Origin);

/// Reads what `in_line` finds in each line of a secret file.
pub(super) fn read_lines_by(
    file: &Path,
    in_line: impl Fn(&[u8]) -> Result<Option<&[u8]>, SecretError>,
) -> Result<Vec<Line>, ConfigError> {
    // Allocated at full size: a growing buffer would leave copies behind that are never overwritten.
    let mut text = Zeroizing::new(Vec::with_capacity(SECRET_FILE_BYTES_MAX + 1));
    let unreadable = |source| ConfigError::SecretFileUnreadable {
        file: printable(file),
        source,
    };
    let opened = File::open(file).map_err(unreadable)?;
    let mode = opened.metadata().map_err(unreadable)?.mode() & 0o777;
    if mode & refused_secret_mode(file) != 0 {
        return Err(ConfigError::SecretFileMode {
            file: file.to_owned(),
            mode,
        });
    }
    opened
        .take(SECRET_FILE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut text)
        .map_err(unreadable)?;
    if text.len() > SECRET_FILE_BYTES_MAX {
        return Err(ConfigError::SecretFileTooLarge {
            file: file.to_owned(),
            limit: SECRET_FILE_BYTES_MAX,
        });
    }
    let origin = |line| Origin::File {
        file: file.to_owned(),
        line,
    };
    let text = to_utf8(&text).map_err(|err| ConfigError::SecretForm {
        origin: origin(err.line()),
        problem: err.into(),
    })?;
    let text = Zeroizing::new(text.into_owned());
    let mut secrets = Vec::new();
    for (line, text) in (1..).zip(text.split(|byte| *byte == b'\n')) {
        let secret = in_line(text).map_err(|problem| ConfigError::SecretForm {
            origin: origin(line),
            problem,
        })?;
        if let Some(secret) = secret {
            secrets.push((Zeroizing::new(secret.to_vec()), origin(line)));
        }
    }
    if secrets.is_empty() {
        return Err(ConfigError::SecretFileEmpty { file: file.to_owned() });
    }
    Ok(secrets)
}

/// Secrets are never shown.
impl Held for Secrets {
    fn value(&self, _: &str) -> Option<Value> {
        None
    }
}

/// The source of the secrets.
#[derive(Clone)]
pub enum SecretSource {
    /// The secret itself, from `SECRET_KEY_BASE`.
    Value(Zeroizing<Vec<u8>>),
    /// A file with one secret per line, see [`Secrets::read`].
    File(PathBuf),
}

impl SecretSource {
    /// Whether it is an empty variable, as templates for containers set it for an absent secret.
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Value(value) => value.trim_ascii().is_empty(),
            Self::File(file) => file.as_os_str().is_empty(),
        }
    }
}

/// As the key `secret_file`. A secret itself is never shown.
impl Held for SecretSource {
    const FORM: Form = Form::Path;

    fn value(&self, _: &str) -> Option<Value> {
        match self {
            Self::Value(_) => None,
            Self::File(file) => Some(Value::Path(file.clone())),
        }
    }

    fn of(value: Value, key: &str) -> Option<Self> {
        PathBuf::of(value, key).map(Self::File)
    }
}

impl fmt::Debug for SecretSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(_) => f.write_str("Value([redacted])"),
            Self::File(file) => write!(f, "File({:?})", printable(file)),
        }
    }
}

/// The path as shown in errors. It is withheld if it looks like a secret given in place of a path: long, without a dot,
/// not in a subdirectory of the root, and not an existing file.
fn printable(file: &Path) -> String {
    let text = file.display().to_string();
    let in_folder_of_root = text.strip_prefix('/').is_some_and(|rest| rest.contains('/'));
    if text.len() >= MIN_SECRET_BYTES && !text.contains('.') && !in_folder_of_root && !file.exists() {
        return "[withheld: its path looks like a secret, not like a path]".to_owned();
    }
    text
}

#[cfg(test)]
mod tests;
