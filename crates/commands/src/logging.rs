//! The log on stderr, filtered by `BELLWETHER_LOG` and, for a node, by the `log` setting of its configuration.
//!
//! Filters are read as people write them: `warning`, `TRACE`, `info; bellwether_mesh=debug`. The filter of `tracing`
//! treats every word that is not a level as the name of a module, and then logs nothing else. So a typing error would
//! silence the log, including its errors.

use std::io::IsTerminal;
use std::sync::OnceLock;

use anyhow::{Context, anyhow, ensure};
use bellwether_text::value::{list, unquote};
use tracing_subscriber::EnvFilter;

use crate::arguments::values::variable;
use crate::failure::Failure;
use crate::output;
use crate::stderr::Stderr;

/// Default log filter of a node. The info lines of `chitchat`, the gossip library, repeat the node's own, so only its
/// warnings are logged.
pub(crate) const NODE_DEFAULT: &str = "info,chitchat=warn";
/// Describes a valid filter, for error messages about an invalid one.
pub(crate) const FILTER_DESCRIPTION: &str = "a log filter such as `debug` or `info,bellwether_mesh=debug`";

const VARIABLE: &str = "BELLWETHER_LOG";

/// The levels, each with its names in other programs and log libraries.
const LEVELS: [(&str, &[&str]); 6] = [
    ("off", &["0", "none"]),
    ("error", &["1", "err", "critical", "fatal"]),
    ("warn", &["2", "warning"]),
    ("info", &["3", "information", "notice"]),
    ("debug", &["4", "verbose"]),
    ("trace", &["5", "all"]),
];

/// Modules without `_` in their name that log something.
const MODULES: [&str; 4] = ["bellwether", "chitchat", "quinn", "rustls"];

/// Replaces the log filter. Static, since a process has only one log.
static RELOAD_FILTER: OnceLock<Box<dyn Fn(EnvFilter) -> anyhow::Result<()> + Send + Sync>> = OnceLock::new();

/// Starts logging to stderr, filtered by `BELLWETHER_LOG` or, if that is not set, by `default`.
pub(crate) fn start(default: &str) -> Result<(), Failure> {
    let filter = match variable(VARIABLE).map(|filter| filter.to_string_lossy().into_owned()) {
        Some(filter) => parse(&filter)
            .with_context(|| {
                format!("{VARIABLE} is `{filter}`, not a valid log filter; try `debug` or `info,bellwether_mesh=debug`")
            })
            .map_err(Failure::Usage)?,
        None => EnvFilter::new(default),
    };
    let subscriber = tracing_subscriber::fmt()
        .with_writer(|| Stderr)
        // It would report a failed write with `eprintln!`, which then panics.
        .log_internal_errors(false)
        .with_ansi(std::io::stderr().is_terminal() && output::colours_allowed())
        .with_env_filter(filter)
        .with_filter_reloading();
    let handle = subscriber.reload_handle();
    subscriber.init();
    let _ = RELOAD_FILTER.set(Box::new(move |filter| Ok(handle.reload(filter)?)));
    Ok(())
}

/// Parses a log filter. Empty text is an error.
pub(crate) fn parse(text: &str) -> anyhow::Result<EnvFilter> {
    Ok(EnvFilter::try_new(normalize(text)?)?)
}

/// Applies the filter from a node's configuration, or the default if it has none.
pub(crate) fn set_filter(filter: Option<&str>) {
    let result = parse(filter.unwrap_or(NODE_DEFAULT)).and_then(|filter| match RELOAD_FILTER.get() {
        Some(set_filter) => set_filter(filter),
        None => Ok(()),
    });
    if let Err(err) = result {
        tracing::warn!(%err, "cannot change the log filter; the previous one stays in force");
    }
}

/// Converts a filter to the syntax of `tracing`. Without a general level, errors of all modules are logged.
fn normalize(text: &str) -> anyhow::Result<String> {
    let text = unquote(text);
    ensure!(!text.is_empty(), "it is empty");
    if text.contains('[') {
        // Filters of spans and fields may contain any text.
        return Ok(text.to_owned());
    }
    let directives = list(text).map(directive).collect::<anyhow::Result<Vec<_>>>()?;
    let has_general_level = directives.iter().any(|directive| level(directive).is_some());
    let default = (!has_general_level).then_some("error".to_owned());
    Ok(default.into_iter().chain(directives).collect::<Vec<_>>().join(","))
}

fn directive(text: &str) -> anyhow::Result<String> {
    let invalid = |level: &str| {
        let level = level.escape_debug();
        anyhow!("`{level}` is not a log level; write error, warn, info, debug or trace, or MODULE=LEVEL")
    };
    if let Some((module, given)) = text.rsplit_once('=') {
        return match level(given) {
            Some(level) if !module.is_empty() => Ok(format!("{module}={level}")),
            _ => Err(invalid(text)),
        };
    }
    let is_module = text.contains('_') || text.contains("::") || MODULES.contains(&text);
    match level(text) {
        Some(level) => Ok(level.to_owned()),
        None if is_module => Ok(text.to_owned()),
        None => Err(invalid(text)),
    }
}

fn level(text: &str) -> Option<&'static str> {
    let is_meant = |name: &&str| name.eq_ignore_ascii_case(text);
    let found = LEVELS
        .iter()
        .find(|(level, others)| is_meant(level) || others.iter().any(is_meant));
    found.map(|(level, _)| *level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_understood_in_any_case_and_by_their_other_names() {
        for (text, normalized) in [
            ("warning", "warn"),
            ("TRACE ", "trace"),
            ("\"Verbose\"", "debug"),
            ("2", "warn"),
            ("info, bellwether_mesh=WARNING", "info,bellwether_mesh=warn"),
            ("info; chitchat=Warn", "info,chitchat=warn"),
            ("bellwether_mesh=debug", "error,bellwether_mesh=debug"),
            ("bellwether_mesh", "error,bellwether_mesh"),
            ("off", "off"),
            ("info,[publish{topic=a}]=trace", "info,[publish{topic=a}]=trace"),
        ] {
            assert_eq!(normalize(text).unwrap(), normalized, "{text}");
            assert!(EnvFilter::try_new(normalized).is_ok(), "{text}");
        }
    }

    #[test]
    fn a_word_that_would_silence_the_log_is_refused() {
        for text in [
            "warnin",
            "info,verbos",
            "on",
            "bellwether_mesh=loud",
            "=debug",
            "info = debug",
            " ",
        ] {
            assert!(normalize(text).is_err(), "{text}");
        }
        assert!(normalize("warnin").unwrap_err().to_string().contains("`warnin`"));
    }
}
