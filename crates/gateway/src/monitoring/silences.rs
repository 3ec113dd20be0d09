//! `/v1/silences`: times in which some alerts are not sent to on-call services.

use axum::body::Body;
use axum::response::Response;
use bellwether::Timestamp;
use bellwether::alerts::{NewSilence, Selector, SilenceError, SilenceState};
use bellwether::catalogue::Reason as Violation;
use bellwether_delivery::{Reason, Refusal};
use bellwether_text::quantity;
use serde::Deserialize;

use crate::http::body::read_json;
use crate::http::request::{Call, InPath, not_a_duration, path_parameter, query_flag};
use crate::http::response::json;
use crate::routes::list_routes;

/// Maximum size of a request: a selection of 4 KiB and a reason, even if every character is escaped.
const BODY_BYTES: usize = 32 * 1024;

// An invalid field has the status of `UnknownType`.
list_routes! {
    /// The silences of the mesh
    /// ?all boolean - also those that have ended within five days
    /// 200 Silence[] - those that hold, then those that begin later
    /// Silence = {id reason created_by: text, state: 'active'|'pending'|'ended', select: Selector,
    ///   created_at starts_at ends_at: time, ended_by: text|null, maintenance?: boolean, missing? warnings?: text[]}
    /// Selector = exactly {services? hosts? tags? keys?: text[]}
    GET "/v1/silences" silences = list, errors BadQuery;

    /// Keep some alerts from on-call services for a time
    /// An alert must match each field of `select`, and there one of the values. Tags are written NAME=VALUE.
    /// With `maintenance`, it also takes the selected backends out of their balancers. Adding and ending that needs `administer`, too.
    /// body exactly {select: Selector, for: text (30m), reason: text (deploy), starts_at?: time|null, maintenance?: boolean}
    /// 200 Silence - it holds at all nodes but the `missing`
    POST "/v1/silences" add_silence = add, needs Silence, errors BadQuery UnknownType TooManySilences;

    /// End a silence; what still fails is sent to on-call services
    /// {id} text<16> (9f86d081884c7d65) - id of the silence
    /// 200 Silence - it has ended, now or earlier
    DELETE "/v1/silences/{id}" end_silence = end, errors BadQuery UnknownSilence;
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SilencesQuery {
    all: Option<String>,
}

/// The body of a request for a silence.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    select: Selector,
    #[serde(rename = "for")]
    duration: String,
    reason: String,
    starts_at: Option<Timestamp>,
    #[serde(default)]
    maintenance: bool,
}

async fn list(Call { api, client, query }: Call<SilencesQuery>) -> Result<Response, Refusal> {
    client.may_look()?;
    let wants_all = query_flag("all", query.all.as_deref())?;
    let mut silences = api.node.alerts().silences().list();
    silences.retain(|silence| wants_all || silence.state != SilenceState::Ended);
    Ok(json(&silences))
}

async fn add(Call { api, client, .. }: Call, body: Body) -> Result<Response, Refusal> {
    let wanted: Wanted = read_json(body, BODY_BYTES).await?;
    let duration =
        quantity::duration(&wanted.duration).ok_or_else(|| not_a_duration("for", "30m", &wanted.duration))?;
    let mut new = NewSilence::new(wanted.select, duration, wanted.reason);
    new.starts_at = wanted.starts_at;
    new.maintenance = wanted.maintenance;
    if new.maintenance {
        client.may_administer()?;
    }
    let change = api
        .node
        .alerts()
        .silences()
        .add(new, client.name())
        .await
        .map_err(|err| refusal(&err))?;
    Ok(json(&change))
}

async fn end(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_silence()?;
    let id = path_parameter(path)?;
    let silences = api.node.alerts().silences();
    if silences.list().iter().any(|it| it.id == id && it.maintenance) {
        client.may_administer()?;
    }
    let change = silences.end(&id, client.name()).await;
    Ok(json(&change.map_err(|err| refusal(&err))?))
}

fn refusal(err: &SilenceError) -> Refusal {
    let reason = match err {
        SilenceError::Invalid { field, .. } => {
            return Refusal::violation(Violation::InvalidFields, &[*field], err.to_string());
        }
        SilenceError::TooMany => Reason::TooManySilences,
        SilenceError::Unknown => Reason::UnknownSilence,
        _ => Reason::Internal,
    };
    Refusal::new(reason, err.to_string())
}
