//! Reads the setting `republish` of a stream.

use bellwether::streams::{Level, Republish};
use serde::Deserialize;
use serde_json::Value;

use crate::jetstream::error::ApiError;
use crate::subject::{Naming, level_of};
use crate::subject_pattern::{SubjectPattern, overlap};

#[derive(Deserialize)]
struct Given {
    #[serde(default)]
    src: String,
    dest: String,
    #[serde(default)]
    headers_only: Option<bool>,
}

/// Reads the setting for a stream with these subjects.
pub(super) fn read(setting: &Value, subjects: &[String], naming: Naming) -> Result<Republish, ApiError> {
    let refused = |why: &str| ApiError::stream_config(format!("republish: {why}"));
    let given = Given::deserialize(setting).map_err(|err| refused(&err.to_string()))?;
    let src = if given.src.is_empty() { ">" } else { &given.src };
    SubjectPattern::parse(src.as_bytes(), naming).map_err(|err| refused(&format!("src: {err}")))?;
    if !subjects.iter().any(|subject| overlap(subject, src)) {
        return Err(refused("src matches no subject of the stream"));
    }
    let source = src.split('.').enumerate().map(|(at, token)| match token {
        "*" => Some(Level::At(at)),
        ">" => Some(Level::From(at)),
        token => text(token),
    });
    let source: Vec<Level> = source
        .collect::<Option<_>>()
        .ok_or_else(|| refused("src is not a subject"))?;
    let destination: Option<Vec<Level>> = given.dest.split('.').map(|token| level(token, &source)).collect();
    let destination = destination
        .ok_or_else(|| refused("dest can have text, and `{{wildcard(N)}}` and `>` for the wildcards of src"))?;
    let names_instance = |subject: &String| naming.is_reserved(subject);
    if subjects.iter().chain([&given.dest]).any(names_instance) || !matches!(destination.first(), Some(Level::Text(_)))
    {
        return Err(refused(
            "dest and the subjects of the stream must begin with a text that is not the name of an instance",
        ));
    }
    let tokens = given
        .dest
        .split('.')
        .zip(&destination)
        .map(|(token, level)| match level {
            Level::At(_) => "*",
            _ => token,
        });
    let reached = tokens.collect::<Vec<_>>().join(".");
    SubjectPattern::parse(reached.as_bytes(), naming).map_err(|err| refused(&format!("dest: {err}")))?;
    if subjects.iter().any(|subject| overlap(subject, &reached)) {
        return Err(refused("dest is a subject of the stream, which forms a cycle"));
    }
    Ok(Republish {
        source,
        destination,
        headers_only: given.headers_only.unwrap_or_default(),
    })
}

/// What a token of the destination stands for.
fn level(token: &str, source: &[Level]) -> Option<Level> {
    let nth = |number: &str| {
        let mut wildcards = source.iter().filter(|level| matches!(level, Level::At(_)));
        wildcards.nth(number.parse::<usize>().ok()?.checked_sub(1)?).cloned()
    };
    let is_number = |text: &&str| text.parse::<usize>().is_ok();
    match (token.strip_prefix("{{"), token.strip_prefix('$').filter(is_number)) {
        (Some(function), _) => nth(function.to_lowercase().strip_prefix("wildcard(")?.strip_suffix(")}}")?),
        (None, Some(number)) => nth(number),
        (None, None) if token == ">" => source.last().filter(|last| matches!(last, Level::From(_))).cloned(),
        (None, None) => text(token),
    }
}

fn text(token: &str) -> Option<Level> {
    level_of(token, true).map(|level| Level::Text(level.into_owned()))
}
