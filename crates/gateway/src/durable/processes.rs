//! `/v1/processes`: the processes of the mesh, and their runs.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bellwether::audit::{Change, changed_fields};
use bellwether::processes::{
    Continuation, MAX_LISTED_RUNS, ProcessError, ProcessInfo, ProcessSettings, Processes, RunFigures, RunState, Step,
};
use bellwether::streams::{Failover, Keeps, StreamName};
use bellwether::work::GroupName;
use bellwether::{Node, NodeId, Topic};
use bellwether_delivery::{Refusal, may_receive_events_of};
use bellwether_delivery::{Selecting, may_define, may_replace};
use bellwether_text::{excerpt, with_causes, without_middle};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

use crate::durable::backup::may_read;
use crate::durable::streams::check_name;
use crate::durable::work::parse_wait;
use crate::http::body::read_json;
use crate::http::client::Client;
use crate::http::request::{Call, InPath, path_parameter, query_flag};
use crate::http::response::{json, json_of_set};
use crate::routes::list_routes;

/// Maximum size of a definition: 32 steps with 64 pauses each, and much space between.
const DEFINITION_BYTES: usize = 256 * 1024;
/// Maximum size of a continuation as JSON.
const CONTINUATION_BYTES: usize = 4096;
/// Default number of runs in a list.
const DEFAULT_RUNS: usize = 100;
/// Type of the resource on `audit`.
const PROCESS: &str = "process";

/// The settings of a process and of a step, as they are written.
const SETTINGS: [&str; 7] = ["stream", "start", "steps", "begin", "max_running", "keep", "copies"];
const STEP_SETTINGS: [&str; 6] = ["name", "undo", "within", "ack_wait", "max_deliveries", "retry_delays"];
const COUNTS: [&str; 3] = ["max_running", "copies", "max_deliveries"];
/// What `GET` and `PUT` return beside the settings and the figures.
const STATE: [&str; 8] = [
    "process", "home", "failover", "version", "groups", "problem", "warning", "changed",
];

const NAME: &str = " {process} text<32> (checkout) - letters, digits, `_` and `-`";
const RUN: &str =
    " {run} text (4711) - the number of a run or of its event, or the topic of its event: then the newest run there";

list_routes! {
    /// The processes of the mesh
    /// 200 Process[] - all processes, by name
    /// Process = {process home stream start keep: text, version max_running copies: count, steps: Step[], groups: text[],
    ///   begin: 'now'|'earliest', running? stuck? done? undone? started_through? run_offset? missed?: count,
    ///   oldest?: time|null, failover: Failover, problem? warning?: text, changed?: object}
    /// Step = {name: text (charge), undo?: boolean|'skip', within? ack_wait?: count|text (30s)|null,
    ///   max_deliveries?: count|null, retry_delays?: (count|text (1s))[]|null}
    GET "/v1/processes" processes = list, errors BadQuery;

    /// One process
    /// 200 Process - its definition and state
    GET "/v1/processes/{process}" process = one, with NAME, errors BadQuery BadField UnknownProcess Stopping;

    /// Create a process, or replace its definition
    /// Each message of the `stream` with the event tag `start` starts a run. Runs that have begun keep their steps.
    /// What `GET` returns can be sent back: the state in it is ignored.
    /// Without `copies`, a new process gets as many as its stream.
    /// `keep` and `copies` stay as they are if they are left out. `changed` has each setting before and after.
    /// body {stream: text (orders), start: text (order_placed), steps: Step[], begin?: 'now'|'earliest',
    ///   max_running?: 1..100000, keep?: count|text (30d), copies?: 0..4}
    /// 200 Process - the process as it is now
    /// 201 Process - the new process
    PUT "/v1/processes/{process}" put_process = put, needs Define, with NAME,
        errors BadQuery UnknownStream HomeAway StreamLost TooFewCopies ProcessConflict StreamConflict OtherGroup TooManyStreams
        TooManyGroups StorageFailed Stopping;

    /// Delete a process with its runs and work groups
    /// ?force boolean - also if runs have not ended; nothing undoes their steps then
    /// 200 {process: text, removed: boolean} - deleted; its workers end
    DELETE "/v1/processes/{process}" delete_process = delete, with NAME,
        errors BadField UnknownProcess ProcessConflict HomeAway StreamLost TooFewCopies StorageFailed Stopping;

    /// The runs of a process that have not ended
    /// ?state 'running'|'undoing'|'stuck' - only runs in this state
    /// ?after count - only runs with a higher number
    /// ?max 1..1000 - maximum number; default: 100
    /// 200 Run[] - the runs, by their numbers
    /// Run = {run version: count, topic: text, steps: text[], state: 'running'|'undoing'|'stuck'|'done'|'undone',
    ///   step? reason?: text, started_at: time, ended_at?: time, history: {step: text, undo: boolean, began_at: time,
    ///   ended_at?: time, outcome?: 'done'|'failed'|'unknown'|'skipped', reason?: text}[]}
    GET "/v1/processes/{process}/runs" runs = runs, with NAME,
        errors BadField UnknownProcess HomeAway StorageFailed Stopping;

    /// One run of a process, also one that has ended
    /// ?wait text (5s) - how long to wait until it has ended or is stuck: seconds, or a duration, up to 30 s; default: 0
    /// ?exact boolean - the number is that of a run, even if the stream has given it to another event since
    /// 200 Run - the run, with all that was begun
    GET "/v1/processes/{process}/runs/{run}" run = run, with NAME RUN,
        errors BadField UnknownProcess UnknownRun UnknownStream ProcessConflict HomeAway StreamLost TooFewCopies StorageFailed
        Stopping;

    /// Continue a run that is stuck, or undo one that is running
    /// `retry` hands its job out again, `skip` counts the job as done, and `undo` undoes the steps that workers can undo.
    /// ?exact boolean - the number is that of a run, even if the stream has given it to another event since
    /// body exactly {with: 'retry'|'skip'|'undo'}
    /// 200 Run - the run as it is now
    POST "/v1/processes/{process}/runs/{run}/continue" continue_run = continue_run, needs Administer, with NAME RUN,
        errors BadField UnknownProcess UnknownRun UnknownStream ProcessConflict UnknownOutcome HomeAway StreamLost TooFewCopies
        StorageFailed Stopping;
}

/// A process with its state.
#[derive(Debug, Serialize)]
pub(crate) struct ProcessView {
    process: StreamName,
    home: NodeId,
    failover: Failover,
    version: u64,
    #[serde(flatten)]
    settings: ProcessSettings,
    /// The work groups of its steps.
    groups: Vec<GroupName>,
    /// `None` if its home does not answer.
    #[serde(flatten)]
    figures: Option<RunFigures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
    /// The settings that a request has changed, each as `[before, after]`.
    #[serde(skip_serializing_if = "Map::is_empty")]
    changed: Map<String, Value>,
}

impl ProcessView {
    async fn of(node: Node, info: ProcessInfo) -> Self {
        let (figures, problem) = match node.processes().figures(&info.log.name).await {
            Ok(mut figures) => {
                let problem = figures.problem.take();
                (Some(figures), problem)
            }
            Err(err) => (None, Some(with_causes(err))),
        };
        // A home that is away is not waited for twice.
        let of_log = match figures {
            Some(_) => node.streams().figures(&info.log.name).await.ok(),
            None => None,
        };
        Self {
            failover: node.streams().failover(&info.log, of_log.as_ref()),
            groups: info.groups(),
            process: info.log.name,
            home: info.log.home,
            version: info.version,
            settings: info.settings,
            figures,
            problem,
            warning: None,
            changed: Map::new(),
        }
    }
}

fn parse_name(name: &str) -> Result<StreamName, Refusal> {
    StreamName::new(name).map_err(|err| Refusal::bad_field(err.to_string().replacen("stream", "process", 1)))
}

pub(crate) async fn list(Call { api, client, .. }: Call) -> Result<Response, Refusal> {
    client.may_look()?;
    Ok(json(&all(&api.node).await))
}

pub(crate) async fn all(node: &Node) -> Vec<ProcessView> {
    // Together, since each may wait for a home that is away.
    let processes = node.processes();
    let views = processes
        .list()
        .into_iter()
        .map(|info| ProcessView::of(node.clone(), info));
    let mut views = views.collect::<JoinSet<_>>().join_all().await;
    views.sort_unstable_by(|one, other| one.process.cmp(&other.process));
    views
}

pub(crate) async fn one(Call { api, client, .. }: Call, path: InPath) -> Result<Response, Refusal> {
    client.may_look()?;
    let processes = api.node.processes();
    let info = processes.find(&parse_name(&path_parameter(path)?)?).await?;
    Ok(json(&ProcessView::of(api.node.clone(), info).await))
}

pub(crate) async fn put(Call { api, client, .. }: Call, path: InPath, body: Body) -> Result<Response, Refusal> {
    let (name, processes) = (parse_name(&path_parameter(path)?)?, api.node.processes());
    let (body, mut keeps) = (read_json::<Value>(body, DEFINITION_BYTES).await?, Keeps::default());
    let is_left_out = |field| body.get(field).is_none_or(Value::is_null);
    let has_no_keep;
    (keeps.copies, has_no_keep) = (is_left_out("copies"), is_left_out("keep"));
    let mut settings = parse_settings(&name, body)?;
    let events = api.node.streams().find(&settings.stream).await?.settings;
    let before = match processes.find(&name).await {
        // What an account may change depends on the present settings, so it needs a certain answer.
        Err(err) if client.only_defines() && !matches!(err, ProcessError::Unknown { .. }) => return Err(err.into()),
        found => found.ok().map(|known| known.settings),
    };
    let present = before
        .as_ref()
        .and_then(|before| api.node.streams().get(&before.stream));
    let present = present.as_ref().map(|stream| Selecting::Process(&stream.settings));
    may_define(&client, Selecting::Process(&events), present)?;
    if let Some(before) = before.as_ref().filter(|_| has_no_keep) {
        settings.keep = before.keep;
    }
    let mut in_force = settings.clone();
    if let Some(before) = before.as_ref().filter(|_| keeps.copies) {
        in_force.copies = before.copies;
    }
    may_replace(&client, &in_force, before.as_ref())?;
    let warning = settings.warning();
    let is_new = processes.set_with(&name, settings, keeps).await?;
    let info = processes.find(&name).await?;
    let (before, after) = (json!(before), json!(info.settings));
    let changed = if before.is_null() {
        Map::new()
    } else {
        changed_fields(&before, &after)
    };
    tracing::info!(process = %name, by = client.name(), is_new, "a client has set a process");
    client.audit(Change::between(PROCESS, name.as_str(), &before, &after));
    let view = ProcessView::of(api.node.clone(), info).await;
    Ok(json_of_set(
        is_new,
        &ProcessView {
            warning,
            changed,
            ..view
        },
    ))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeleteQuery {
    force: Option<String>,
}

pub(crate) async fn delete(Call { api, client, query }: Call<DeleteQuery>, path: InPath) -> Result<Response, Refusal> {
    client.may_administer()?;
    let name = parse_name(&path_parameter(path)?)?;
    let is_forced = query_flag("force", query.force.as_deref())?;
    let before = json!(api.node.processes().find(&name).await.ok().map(|known| known.settings));
    api.node.processes().delete(&name, is_forced).await?;
    tracing::info!(process = %name, by = client.name(), is_forced, "a client has deleted a process");
    client.audit(Change::between(PROCESS, name.as_str(), &before, &Value::Null).details(json!({"force": is_forced})));
    Ok(json(&json!({"process": name.as_str(), "removed": true})))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RunsQuery {
    state: Option<RunState>,
    after: Option<u64>,
    max: Option<usize>,
}

pub(crate) async fn runs(Call { api, client, query }: Call<RunsQuery>, path: InPath) -> Result<Response, Refusal> {
    let (name, processes) = (parse_name(&path_parameter(path)?)?, api.node.processes());
    may_see_runs(&client, &api.node, &name).await?;
    let max = query.max.unwrap_or(DEFAULT_RUNS);
    if !(1..=MAX_LISTED_RUNS).contains(&max) {
        let words = format!("`max` must be a number of runs, 1 to {MAX_LISTED_RUNS}");
        return Err(Refusal::bad_query(words));
    }
    if query.state.is_some_and(RunState::has_ended) {
        let words = format!(
            "`state` must be running, undoing or stuck; runs that have ended are the events `run_done` and `run_undone` of \
             the stream `{name}`"
        );
        return Err(Refusal::bad_query(words));
    }
    let after = query.after.unwrap_or_default();
    Ok(json(&processes.runs(&name, query.state, after, max).await?))
}

/// Fails unless the client may read the log, and is denied no event: runs have the topics of events, and the words of workers.
async fn may_see_runs(client: &Client, node: &Node, name: &StreamName) -> Result<(), Refusal> {
    match node.processes().find(name).await {
        Ok(info) => {
            may_read(client, &info.log.settings).and_then(|()| may_receive_events_of(node, client.caller(), name))
        }
        Err(err) => {
            client.may_look()?;
            Err(err.into())
        }
    }
}

/// Finds a run by the topic of its event.
async fn run_on(processes: &Processes, name: &StreamName, run: &str) -> Result<u64, Refusal> {
    let topic =
        Topic::new(run).map_err(|err| Refusal::bad_field(format!("a run is named by its number or a topic: {err}")))?;
    Ok(processes.run_on(name, &topic).await?)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RunQuery {
    wait: Option<String>,
    exact: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ContinueQuery {
    exact: Option<String>,
}

pub(crate) async fn run(Call { api, client, query }: Call<RunQuery>, path: InPath<2>) -> Result<Response, Refusal> {
    let [name, run] = path.all()?;
    let (name, processes) = (parse_name(&name)?, api.node.processes());
    may_see_runs(&client, &api.node, &name).await?;
    let wait = query.wait.as_deref().map(parse_wait).transpose()?.unwrap_or_default();
    let is_exact = query_flag("exact", query.exact.as_deref())?;
    let run = match run.parse() {
        Ok(number) if is_exact => number,
        Ok(number) => processes.run_for(&name, number).await?,
        Err(_) => run_on(&processes, &name, &run).await?,
    };
    Ok(json(&processes.exact_run(&name, run, wait).await?))
}

pub(crate) async fn continue_run(
    Call { api, client, query }: Call<ContinueQuery>,
    path: InPath<2>,
    body: Body,
) -> Result<Response, Refusal> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Continue {
        with: Continuation,
    }

    let [name, run] = path.all()?;
    let (name, processes) = (parse_name(&name)?, api.node.processes());
    let Continue { with } = read_json(body, CONTINUATION_BYTES).await?;
    may_read(&client, &processes.find(&name).await?.log.settings)?;
    may_receive_events_of(&api.node, client.caller(), &name)?;
    let is_exact = query_flag("exact", query.exact.as_deref())?;
    let run = match run.parse() {
        Ok(number) if is_exact => number,
        Ok(number) => processes.run_to_continue(&name, number).await?,
        Err(_) => run_on(&processes, &name, &run).await?,
    };
    let before = json!({"state": processes.exact_run(&name, run, Duration::ZERO).await?.state});
    processes.continue_exact_run(&name, run, with, client.name()).await?;
    tracing::info!(process = %name, run, by = client.name(), ?with, "a client has continued a run");
    let after = processes.exact_run(&name, run, Duration::ZERO).await;
    let change = Change::new(
        "run",
        &format!("{name}/{run}"),
        json!(with).as_str().unwrap_or_default(),
    );
    client.audit(change.values(&before, &json!({"state": after.as_ref().ok().map(|run| run.state)})));
    Ok(json(&after?))
}

/// Parses a definition. What `GET` and `PUT` return beside it is ignored, so that a client can change the answer and send
/// it back.
fn parse_settings(name: &StreamName, body: Value) -> Result<ProcessSettings, Refusal> {
    let Value::Object(mut fields) = body else {
        return Err(Refusal::bad_field(
            r#"a process is a JSON object such as {"stream":"orders","start":"order_placed","steps":[{"name":"ship"}]}"#,
        ));
    };
    check_name(&fields, "process", name.as_str())?;
    let figures = json!(RunFigures::default());
    fields.retain(|field, _| !STATE.contains(&field.as_str()) && figures.get(field).is_none());
    let steps = fields.get_mut("steps").and_then(Value::as_array_mut);
    for (step, nth) in steps.into_iter().flatten().zip(1..) {
        let parsed = match step {
            Value::Object(fields) => parse_fields(fields, "a step", &STEP_SETTINGS, &Step::new("a")),
            _ => Err(r#"a step is a JSON object such as {"name":"charge","undo":true,"within":"30s"}"#.to_owned()),
        };
        parsed.map_err(|words| Refusal::bad_field(format!("step {nth}: {words}")))?;
    }
    let valid = ProcessSettings::new(name.clone(), "a", []);
    parse_fields(&mut fields, "a process", &SETTINGS, &valid).map_err(Refusal::bad_field)
}

/// Parses an object. `null` stands for the default, and a count may be written `"5"` or `5.0`. To name the field in an
/// error, each is first tried alone in a `valid` object.
fn parse_fields<T: Serialize + DeserializeOwned>(
    fields: &mut Map<String, Value>,
    what: &str,
    known: &[&str],
    valid: &T,
) -> Result<T, String> {
    fields.retain(|_, value| !value.is_null());
    for (field, value) in fields.iter_mut() {
        if !known.contains(&field.as_str()) {
            return Err(format!(
                "{what} has no setting `{}`; it has {}",
                excerpt(field),
                known.join(", ")
            ));
        }
        if COUNTS.contains(&field.as_str()) {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let count = text.strip_suffix(".0").unwrap_or(&text).parse::<u32>();
            *value = count
                .map_err(|_| format!("`{field}` must be a whole number, 0 or more"))?
                .into();
        }
        let mut alone = json!(valid);
        alone[field] = value.clone();
        serde_json::from_value::<T>(alone).map_err(|err| format!("`{field}`: {}", without_middle(err)))?;
    }
    serde_json::from_value(fields.clone().into()).map_err(without_middle)
}
