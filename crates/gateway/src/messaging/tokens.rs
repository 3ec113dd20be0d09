//! `/v1/tokens`: the backend of an application makes and ends the tokens of its users.

use std::time::Duration;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::header::CACHE_CONTROL;
use axum::response::{IntoResponse, Response};
use bellwether::Timestamp;
use bellwether::catalogue::Reason as Violation;
use bellwether_access::{
    Caller, ClaimsError, LimitsOverride, MAX_TOKEN_BYTES, Permission, TokenId, UserTokenError, UserTokenRequest,
};
use bellwether_delivery::{Arrival, Reason, Refusal, Transport};
use bellwether_text::{excerpt, quantity};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::http::body::read_json;
use crate::http::credentials::bearer;
use crate::http::request::{Call, InPath, name_to_block, not_a_duration, path_parameter};
use crate::http::response::json;
use crate::routes::list_routes;

const BODY_BYTES: usize = 32 * 1024;
const DEFAULT_AGE: Duration = Duration::from_secs(3_600);

// An invalid field has the status of `UnknownType`.
list_routes! {
    /// Make a token for a user of an application
    /// It can only publish and subscribe on `events`, where the client may. `expires` is at most 24h, and by default 1h.
    /// `name` is printable text without `:`, `*`, `/` and outer blanks, and not `+` alone; a whole number stands for its digits.
    /// `limits` replace the usual limits of a user, up to those of the client.
    /// body exactly {name: text<128> (ann)|count, allow_publish? allow_subscribe?: text (events:board:*)[]|null, expires?: text (15m),
    ///   limits?: exactly {connections? subscriptions? messages_per_second? bytes_per_second? queued_bytes? payload_bytes?: count}}
    /// 200 {token name: text, expires_at: time} - `name` is `user:NAME`; the token expires no later than that of the client
    POST "/v1/tokens" make_token = make, needs MakeTokens, errors BadQuery UnknownType;

    /// End the tokens that the client has made for a user, on every node, and close their connections
    /// Tokens that are made after the answer work at once.
    /// {name} text<133> (ann) - name of the user, with or without `user:`
    /// 200 BlockChange - the `missing` nodes learn of it when they are back; `earlier_nodes` is always empty
    DELETE "/v1/tokens/{name}" end_tokens = end, needs MakeTokens, errors BadQuery UnknownType TooManyBlocks;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    name: Box<RawValue>,
    allow_publish: Option<Vec<String>>,
    allow_subscribe: Option<Vec<String>>,
    expires: Option<String>,
    limits: Option<LimitsOverride>,
}

/// The principal on whose behalf a request makes or ends tokens.
fn maker_of(Call { api, client, .. }: &Call, arrival: &Arrival, headers: &HeaderMap) -> Result<Caller, Refusal> {
    let maker = match bearer(headers) {
        // A node without access control has not verified it, but the token of a user depends on that of its maker.
        Ok(Some(token)) if client.token_name().is_none() => {
            Arrival::from(Transport::Team).authenticate(&api.access, Some(&token))?
        }
        _ => client.caller().clone(),
    };
    if arrival.is_forwarded && maker.token_name().is_none() {
        let words = "a request that a proxy has forwarded needs a token of its own to make or end tokens; ask the node directly";
        return Err(Refusal::new(Reason::Denied, words));
    }
    maker.may_make_tokens()?;
    Ok(maker)
}

async fn end(call: Call, arrival: Arrival, headers: HeaderMap, path: InPath) -> Result<Response, Refusal> {
    let (maker, name) = (maker_of(&call, &arrival, &headers)?, path_parameter(path)?);
    let user = name_to_block(format!("user:{}", name.strip_prefix("user:").unwrap_or(&name)))?;
    let team = call.api.node.internals().team();
    Ok(json(&team.end_tokens(maker.name(), &user).await?))
}

async fn make(call: Call, arrival: Arrival, headers: HeaderMap, body: Body) -> Result<Response, Refusal> {
    let maker = maker_of(&call, &arrival, &headers)?;
    let wanted: Wanted = read_json(body, BODY_BYTES).await.map_err(|err| match err.reason() {
        Reason::TooLarge => {
            let words = format!(
                "{}, and a token has at most {MAX_TOKEN_BYTES}; list fewer topics",
                err.words()
            );
            Refusal::new(Reason::TooLarge, words)
        }
        _ => err,
    })?;
    let age = wanted.expires.map_or(Ok(DEFAULT_AGE), |text| {
        quantity::duration(&text).ok_or_else(|| not_a_duration("expires", "15m", &text))
    })?;
    let name = name_of(&wanted.name)?;
    let request = UserTokenRequest {
        allow_publish: permissions("allow_publish", wanted.allow_publish, &name)?,
        allow_subscribe: permissions("allow_subscribe", wanted.allow_subscribe, &name)?,
        name,
        age,
    };
    let (limits, id) = (wanted.limits.unwrap_or_default(), TokenId::new(rand::random()));
    let made = maker.make_user_token_with_limits(request, limits, id, Timestamp::now());
    let (token, claims) = made.map_err(refusal)?;
    let expires_at = Timestamp::from_millis(0).after(Duration::from_secs(claims.expires_at));
    let answer = json(&json!({"token": token, "name": claims.name, "expires_at": expires_at}));
    Ok(([(CACHE_CONTROL, "no-store")], answer).into_response())
}

/// A text, or the digits of a whole number of any size.
fn name_of(json: &RawValue) -> Result<String, Refusal> {
    let json = json.get();
    if json.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') {
        return Ok(json.to_owned());
    }
    serde_json::from_str(json).map_err(|_| {
        let words = format!("`name` is a text or a whole number, not `{}`", excerpt(json));
        Refusal::bad_field(words)
    })
}

fn permissions(field: &str, texts: Option<Vec<String>>, name: &str) -> Result<Vec<Permission>, Refusal> {
    let parsed = texts.iter().flatten().map(|text| Permission::for_user(text, name));
    let parsed: Result<_, _> = parsed.collect();
    parsed.map_err(|err| Refusal::bad_field(format!("`{field}` is wrong: {err}")))
}

fn refusal(err: UserTokenError) -> Refusal {
    let fields: &[&str] = match err {
        UserTokenError::Denied(denied) => return denied.into(),
        UserTokenError::BeyondMaker { .. } | UserTokenError::LimitBeyondMaker { .. } | UserTokenError::NoSecret => {
            return Refusal::new(Reason::Denied, err.to_string());
        }
        UserTokenError::Age => &["expires"],
        UserTokenError::LimitTooLow { .. } => &["limits"],
        UserTokenError::Claims(ClaimsError::UserName { .. }) => &["name"],
        _ => &["allow_publish", "allow_subscribe"],
    };
    Refusal::violation(Violation::InvalidFields, fields, err.to_string())
}
