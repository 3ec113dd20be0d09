//! Errors of the configuration. Each message explains how to correct the setting.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use bellwether_broker::{Overflow, Storage};
use bellwether_message::{MIN_SECRET_BYTES, NodeIdError};
use bellwether_text::secret::SecretError;
use bellwether_text::{HomeError, nearest};

use super::access::AccessProblem;
use super::address::AddressProblem;
use super::endpoints::EndpointProblem;
use super::listeners::DoorProblem;
use super::origin::{Origin, Setting};
use super::thresholds::ThresholdProblem;

/// Why a configuration was refused. Nothing has been started or written then.
///
/// Each variant prints only its own message; the cause, if there is one, is its [source](std::error::Error::source). No
/// variant holds or prints a secret. Lines are counted from 1.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the fields")]
pub enum ConfigError {
    /// The configuration file could not be read.
    #[error("cannot read the configuration file {}", file.display())]
    Unreadable { file: PathBuf, source: io::Error },
    /// The file is not TOML.
    #[error("{}:{line}: this is not valid TOML: {message}", file.display())]
    Syntax {
        file: PathBuf,
        line: usize,
        /// The parser's message, without its excerpt of the file: that could show a misplaced secret.
        message: String,
    },
    /// The file has an unknown key, or a key in the wrong table.
    #[error("{}:{line}: unknown key `{key}`; {hint}", file.display())]
    UnknownKey {
        file: PathBuf,
        line: usize,
        key: String,
        /// The nearest known key, the table to which it belongs, or all known keys.
        hint: String,
    },
    /// The file has a table for an instance that does not exist.
    #[error("{}:{line}: there is no instance `{name}`; {hint}", file.display())]
    UnknownInstance {
        file: PathBuf,
        line: usize,
        name: String,
        /// The nearest instance, or all ten.
        hint: String,
    },
    /// The environment has an unknown variable that begins with `BELLWETHER_`.
    #[error("unknown environment variable {variable}; {hint}")]
    UnknownVariable {
        variable: String,
        /// The nearest known variable, or all of them.
        hint: String,
    },
    /// A `BELLWETHER_` variable is not Unicode.
    #[error("{variable} is not valid UTF-8")]
    NotUnicode { variable: String },
    /// A value has the wrong type, such as a string instead of a number.
    #[error("{setting} must be {expected}, found {found}")]
    WrongType {
        setting: Setting,
        expected: String,
        /// The type given, and its value if that cannot be a secret.
        found: String,
    },
    /// A number is out of range.
    #[error("{setting} is {value}, but must be between {min} and {max} {unit}")]
    OutOfRange {
        setting: Setting,
        value: u64,
        min: u64,
        max: u64,
        unit: &'static str,
    },
    /// A number that may have a fraction is out of range.
    #[error("{setting} is {value}, but must be between {min} and {max} {unit}")]
    DecimalOutOfRange {
        setting: Setting,
        value: f64,
        min: u64,
        max: u64,
        unit: &'static str,
    },
    /// The warning level for resources is not below the critical level.
    #[error(
        "{setting}: resources warn at {warning} percent and are critical at {critical}; \
         `reporters.resource_warning_percent` must be below `reporters.resource_critical_percent`"
    )]
    WarningNotBelowCritical {
        /// The one of the two settings that was given.
        setting: Setting,
        warning: f64,
        critical: f64,
    },
    /// An invalid threshold.
    #[error("{setting}: {problem}")]
    Threshold {
        /// The setting: a threshold, or one of its keys.
        setting: Setting,
        problem: ThresholdProblem,
    },
    /// Too many thresholds.
    #[error("{setting}: there are {given} thresholds, but at most {max} are allowed; remove some")]
    TooManyThresholds {
        /// The first threshold over the limit.
        setting: Setting,
        given: usize,
        max: usize,
    },
    /// An invalid endpoint, or an invalid network for endpoints.
    #[error("{setting}: {problem}")]
    Endpoint {
        /// The setting: an endpoint, or one of its keys.
        setting: Setting,
        problem: EndpointProblem,
    },
    /// An invalid check or tag.
    #[error("{setting}: {problem}")]
    Invalid { setting: Setting, problem: String },
    /// Invalid or unsafe settings of a listener.
    #[error("{setting}: {problem}")]
    Door { setting: Setting, problem: DoorProblem },
    /// An invalid setting in the table `access`.
    #[error("{setting}: {problem}")]
    Access { setting: Setting, problem: AccessProblem },
    /// A buffer or backlog that is smaller than the largest payload of its instance.
    #[error(
        "{setting} is {value} bytes, less than the largest payload of that instance (`max_payload_bytes` is \
         {max_payload_bytes}); raise it, or lower `max_payload_bytes`"
    )]
    SmallerThanPayload {
        /// The setting: a `queue_bytes` or `backlog_bytes`.
        setting: Setting,
        value: usize,
        max_payload_bytes: usize,
    },
    /// An unknown overflow policy.
    #[error(
        "{setting}: `{given}` is not an overflow policy; write `{}` or `{}`",
        Overflow::DropOldest.name(),
        Overflow::Disconnect.name()
    )]
    Overflow { setting: Setting, given: String },
    /// An unknown kind of storage.
    #[error(
        "{setting}: `{given}` is not a kind of storage; write `{}` or `{}`",
        Storage::Memory.name(),
        Storage::Disk.name()
    )]
    Storage { setting: Setting, given: String },
    /// Copies of an instance that is kept in memory.
    #[error("{setting}: only an instance on disk has copies; set `storage = \"disk\"` for it, or `copies = 0`")]
    CopiesInMemory { setting: Setting },
    /// A name that is not a valid node id.
    #[error("{setting}: `{name}` cannot be the name of a node")]
    Name {
        setting: Setting,
        name: String,
        source: NodeIdError,
    },
    /// A cluster name that is empty, too long, or contains an invalid character.
    #[error("{setting}: `{cluster}` cannot be the name of a cluster; use 1 to 64 characters out of a-z, 0-9 and -")]
    Cluster { setting: Setting, cluster: String },
    /// A name of a zone that is empty, too long, or contains an invalid character.
    #[error("{setting}: `{zone}` cannot be the name of a zone; {problem}")]
    Zone {
        setting: Setting,
        zone: String,
        problem: bellwether_message::ZoneNameError,
    },
    /// A name of a failure domain that is empty, too long, or contains an invalid character.
    #[error("{setting}: `{domain}` cannot be the name of a domain; {problem}")]
    Domain {
        setting: Setting,
        domain: String,
        problem: bellwether_message::ZoneNameError,
    },
    /// A version that is empty, too long, or contains an invalid character.
    #[error(
        "`{version}` cannot be the version of the program; use 1 to 64 characters out of a-z, A-Z, 0-9, ., + and -"
    )]
    Version { version: &'static str },
    /// An address with a syntax error.
    #[error("{setting}: `{address}` is not an address: {problem}; write HOST:PORT, IP:PORT or [IPv6]:PORT")]
    Address {
        setting: Setting,
        address: String,
        problem: AddressProblem,
    },
    /// An address whose host name cannot be resolved. Seeds are not resolved here.
    #[error("{setting}: cannot find the address of `{address}`; check the name, or give an IP address")]
    Unresolved {
        setting: Setting,
        address: String,
        source: io::Error,
    },
    /// A name without a port in `listen` or `advertise` that is neither an interface nor a host.
    #[error(
        "{setting}: `{name}` is neither a host name that can be found, nor a network interface with an address; this \
         host has: {}",
        interfaces.join(", ")
    )]
    UnknownName {
        setting: Setting,
        name: String,
        interfaces: Vec<String>,
    },
    /// A path that begins with `~`, for which there is no directory.
    #[error("{setting}: {problem}")]
    Home { setting: Setting, problem: HomeError },
    /// An advertised address that cannot be dialed.
    #[error("{setting}: others cannot reach `{address}`; give the IP address and port under which they can")]
    Undialable {
        setting: Setting,
        /// The address given: unspecified, or with port 0.
        address: SocketAddr,
    },
    /// The configuration asks for a mesh without a cluster secret.
    #[error(
        "{setting} {why}, which needs a cluster secret: make one with `bellwether secret new` and give the same to \
         every node as SECRET_KEY_BASE, or in a file named by SECRET_KEY_BASE_FILE or `secret_file`"
    )]
    SecretMissing {
        /// The setting that asks for a mesh.
        setting: Setting,
        /// Why this setting asks for a mesh.
        why: &'static str,
    },
    /// Both `SECRET_KEY_BASE` and `SECRET_KEY_BASE_FILE` are set.
    #[error("SECRET_KEY_BASE and SECRET_KEY_BASE_FILE are both set; pick one and unset the other")]
    SecretTwice,
    /// A secret that is empty or too short.
    #[error(
        "{origin}: {}; make one with `bellwether secret new`",
        if *bytes == 0 { "the secret is empty".to_owned() }
        else { format!("the secret has {bytes} bytes, at least {MIN_SECRET_BYTES} are needed") }
    )]
    SecretTooShort { origin: Origin, bytes: usize },
    /// A secret that repeats a single byte.
    #[error(
        "{origin}: the secret repeats a single character, which anyone can guess; make one with \
         `bellwether secret new`"
    )]
    SecretUniform { origin: Origin },
    /// A text that is not clearly a secret alone, such as one in quotes. It could give another key than on other nodes.
    #[error("{origin}: {problem}")]
    SecretForm { origin: Origin, problem: SecretError },
    /// `SECRET_KEY_BASE` with more than one line.
    #[error(
        "{origin} has several lines, but takes one secret; put several into a file, one per line, and name it in \
         SECRET_KEY_BASE_FILE"
    )]
    SecretLines { origin: Origin },
    /// The secret file could not be read.
    #[error("cannot read the secret file {file}")]
    SecretFileUnreadable {
        /// Path of the file; withheld if it looks like a secret given in place of a path.
        file: String,
        source: io::Error,
    },
    /// Other users may read or change the secret file.
    #[error(
        "the secret file {file} has mode {mode:04o}, so other users could read or change it; run `chmod 600 {file}` \
         (or mode 0440 where a container or systemd delivers it)",
        file = file.display()
    )]
    SecretFileMode { file: PathBuf, mode: u32 },
    /// The secret file contains no secret.
    #[error("the secret file {} has no secret in it; put there what the service has given you, or for a mesh or webhook the output of `bellwether secret new`", file.display())]
    SecretFileEmpty { file: PathBuf },
    /// The secret file is too large.
    #[error("the secret file {} has more than {limit} bytes; is it the right file?", file.display())]
    SecretFileTooLarge { file: PathBuf, limit: usize },
    /// In a table of `resources`, the warning level is not below the critical level.
    #[error(
        "{setting}: this would warn at {warning} percent and be critical at {critical}; set `warning_percent` below \
         `critical_percent` in this table"
    )]
    ResourceLimitsReversed {
        setting: Setting,
        warning: f64,
        critical: f64,
    },
}

/// Completes an "unknown …" message: with the nearest known word if one is similar, else with all of them. `prefix` is
/// common to all words and printed with them, but not compared, because it would make all words similar.
pub(super) fn hint<'a>(prefix: &str, given: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.into_iter().collect();
    nearest(given, known.iter().copied()).map_or_else(
        || {
            let known: Vec<_> = known.iter().map(|word| format!("{prefix}{word}")).collect();
            format!("expected one of {}", known.join(", "))
        },
        |word| format!("did you mean `{prefix}{word}`?"),
    )
}
