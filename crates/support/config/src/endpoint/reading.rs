//! Reads endpoints as clients and configurations define them. No error quotes a secret.

use bellwether_message::Severity;
use bellwether_text::value::trim;
use serde_json::{Map, Value};

use super::{Endpoint, EndpointError, EndpointUrl, Kind, MailServer, Secret, Url, invalid};

/// The field by which clients and configurations give the severity of any endpoint.
const SEVERITY: &str = "severity";
/// The field that [`Endpoint`] has for the severity of a webhook.
const LEAST_SEVERITY: &str = "least_severity";

impl Endpoint {
    /// Creates an endpoint from JSON fields, or changes those fields of `existing`. Null stands for the default.
    ///
    /// # Errors
    /// [`EndpointError`]; its message never quotes a secret.
    pub fn from_fields(existing: Option<&Self>, fields: Map<String, Value>) -> Result<Self, EndpointError> {
        let has_secrets = fields.contains_key("secrets");
        let endpoint = Self::parse(merged(existing.map(Self::to_fields), fields))?;
        endpoint.check()?;
        // A client that does not know a token must not have it sent to its own server. The kind counts since the URL of a
        // webhook, which is not sent the secret, can be changed freely.
        let place = |one: &Self| (one.kind, one.target(), one.address());
        let has_moved = existing.is_some_and(|existing| place(existing) != place(&endpoint));
        let sends_kept_secret = !has_secrets && endpoint.kind.is_on_call() && !endpoint.secrets.is_empty();
        match has_moved && sends_kept_secret {
            true => Err(EndpointError::SecretsForUrl),
            false => Ok(endpoint),
        }
    }

    /// Parses an endpoint that may still lack something, such as [its secrets](Self::with_secrets).
    ///
    /// # Errors
    /// [`EndpointError`]; its message never quotes a secret.
    pub fn parse(mut fields: Map<String, Value>) -> Result<Self, EndpointError> {
        let kind = fields.get("kind").and_then(Value::as_str).map(str::parse).transpose()?;
        check_forms(kind, &fields)?;
        tidy_addresses(&mut fields)?;
        if let Some(given) = fields.remove(SEVERITY) {
            let known = given.as_str().and_then(Severity::from_word);
            let is_webhook = kind == Some(Kind::Webhook);
            let field = if is_webhook { LEAST_SEVERITY } else { SEVERITY };
            fields.insert(field.to_owned(), known.map_or(given, |severity| severity.name().into()));
        }
        let endpoint: Self = serde_json::from_value(fields.into()).map_err(|err| {
            // The error for an unknown field lists all fields. Clients give this field as `severity`.
            EndpointError::Fields(err.to_string().replace(&format!(", `{LEAST_SEVERITY}`"), ""))
        })?;
        endpoint.check_options()?;
        Ok(endpoint)
    }

    /// The fields as [`parse`](Self::parse) takes them.
    fn to_fields(&self) -> Map<String, Value> {
        let Ok(Value::Object(mut fields)) = serde_json::to_value(self) else {
            return Map::new();
        };
        if !self.kind.is_on_call() {
            fields.remove(SEVERITY);
            if let Some(severity) = fields.remove(LEAST_SEVERITY) {
                fields.insert(SEVERITY.to_owned(), severity);
            }
        }
        fields
    }

    /// Adds the lines of a file with secrets: the URL, if it is secret, and [`secrets`](Self::secrets).
    ///
    /// # Errors
    /// [`EndpointError`] if there are two URLs, or one is invalid.
    pub fn with_secrets<'a>(mut self, lines: impl IntoIterator<Item = &'a str>) -> Result<Self, EndpointError> {
        if self.kind == Kind::Email {
            // A password may look like a URL.
            self.secrets.extend(lines.into_iter().map(Secret::new));
            return Ok(self);
        }
        for line in lines {
            match line.contains("://") {
                true if self.url.is_some() => return Err(EndpointError::TwoUrls),
                true => self.url = Some(EndpointUrl::Http(line.parse()?)),
                false => {
                    let secret = Secret::new(line);
                    if !self.secrets.contains(&secret) {
                        self.secrets.push(secret);
                    }
                }
            }
        }
        Ok(self)
    }
}

/// The `existing` fields with these changes. Null removes a field.
fn merged(existing: Option<Map<String, Value>>, changes: Map<String, Value>) -> Map<String, Value> {
    let mut all = existing.unwrap_or_default();
    all.extend(changes);
    all.retain(|_, value| !value.is_null());
    all
}

/// Checks the fields for which the JSON parser has no good error: it would quote a secret, or not name the field.
fn check_forms(kind: Option<Kind>, fields: &Map<String, Value>) -> Result<(), EndpointError> {
    match fields.get("url") {
        None => {}
        Some(Value::String(url)) if kind == Some(Kind::Email) => drop(url.parse::<MailServer>()?),
        Some(Value::String(url)) => drop(url.parse::<Url>()?),
        Some(_) => return Err(EndpointError::Form("url")),
    }
    let is_texts = |value: &Value| value.as_array().is_some_and(|all| all.iter().all(Value::is_string));
    for key in ["secrets", "services", "tags"] {
        if !fields.get(key).is_none_or(is_texts) {
            return Err(EndpointError::Form(key));
        }
    }
    match fields.get("quote_logs").is_none_or(Value::is_boolean) {
        true => Ok(()),
        false => Err(EndpointError::Fields("`quote_logs` must be true or false".to_owned())),
    }
}

/// Trims `from` and `to`. A single recipient may be given without a list, and the id of a chat as a number.
fn tidy_addresses(fields: &mut Map<String, Value>) -> Result<(), EndpointError> {
    let text = |key: &str, value: &Value| match value {
        Value::String(text) => Ok(Value::from(trim(text))),
        Value::Number(number) => Ok(number.to_string().into()),
        _ => Err(invalid(format!("`{key}` must be a text"))),
    };
    if let Some(from) = fields.get_mut("from") {
        *from = text("from", from)?;
    }
    if let Some(to) = fields.get_mut("to") {
        let all = to.as_array().map_or(std::slice::from_ref(to), Vec::as_slice);
        *to = Value::Array(all.iter().map(|one| text("to", one)).collect::<Result<_, _>>()?);
    }
    Ok(())
}
