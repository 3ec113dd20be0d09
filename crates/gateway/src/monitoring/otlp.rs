//! `POST /v1/logs`: the logs of OpenTelemetry, by [OTLP over HTTP](https://opentelemetry.io/docs/specs/otlp/#otlphttp). Each
//! record becomes a log entry of the catalogue.

mod encoding;
mod entry;
mod utf_8;

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bellwether::Instance;
use bellwether::messages::TRACEPARENT;
use bellwether_delivery::{Publication, Refusal};

use self::encoding::{Encoding, Part};
use self::entry::Emitter;
use crate::http::body::with_tree;
use crate::http::request::Call;
use crate::messaging::records::{Records, Tally, read_list};
use crate::messaging::shared_headers::SharedHeaders;
use crate::routes::list_routes;

list_routes! {
    /// Publish the logs of OpenTelemetry
    /// OTLP over HTTP. Each record becomes a LogEntry on `logs:SERVICE:LEVEL` in `logging`. The answer has the encoding of
    /// the request.
    /// The severity becomes `level`: TRACE is `debug`, FATAL is `critical`, and a missing one is `info`, with
    /// `level_absent` in `metadata`. The record's body becomes `message`, as JSON if it is not a string, and the name
    /// of the logger becomes `module`. `metadata` has the attributes, and `service`, `resource`, `trace_id`, `span_id`
    /// and `event_name`. An attribute with one of these names gets `_` appended. The trace and the span also become the
    /// message's `traceparent`.
    /// header idempotency-key text - recognizes the records when the request is repeated within two minutes
    /// body {resourceLogs?: object[]}
    /// body application/x-protobuf binary
    /// 200 {partialSuccess?: {rejectedLogRecords errorMessage: text}} - published, except the rejected records
    /// 200 application/x-protobuf binary - an ExportLogsServiceResponse
    /// 400 application/x-protobuf binary - a Status
    /// 403 application/x-protobuf binary - a Status
    /// 413 application/x-protobuf binary - a Status
    /// 429 application/x-protobuf binary - a Status
    /// 503 application/x-protobuf binary - a Status
    POST "/v1/logs" export_logs = export, is for_programs, needs OfPath, errors BadQuery BadTopic TooManyCalls Stopping;
}

async fn export(call: Call, mut headers: HeaderMap, body: Body) -> Response {
    let encoding = Encoding::of(&headers);
    // The trace of the export is not the trace of its records.
    headers.remove(TRACEPARENT);
    match publish(call, SharedHeaders::of(&headers), encoding, body).await {
        Ok(tally) => encoding.success(tally.failures()),
        Err(refusal) => encoding.failure(refusal),
    }
}

async fn publish(
    Call { api, client, .. }: Call,
    headers: SharedHeaders,
    encoding: Encoding,
    body: Body,
) -> Result<Tally, Refusal> {
    client.may_publish_some(Some(Instance::Logging))?;
    let received = read_list(body).await?;
    let body = match encoding {
        Encoding::Json => utf_8::mended_json(&received),
        Encoding::Protobuf => received.clone(),
    };
    let parts = with_tree(body.clone(), move |body| encoding.parts(body)).await?;
    let mut records = Records::new(&api, &client, headers);
    let publishing = async {
        let (mut emitter, mut scope, mut number) = (Ok(Emitter::default()), Ok(String::new()), 0);
        for (part, span) in parts {
            let bytes = &body[span.range()];
            match part {
                Part::Resource => emitter = encoding.decode(part, bytes).and_then(Emitter::of),
                Part::Scope => scope = encoding.decode(part, bytes).map(entry::module_of),
                Part::Record => {
                    let draft = encoding.decode(part, bytes).and_then(|record| {
                        let emitter = emitter.as_ref().map_err(Refusal::clone)?;
                        emitter.draft(&api.node, scope.as_ref().map_err(Refusal::clone)?, record)
                    });
                    let publication = draft.map(|draft| Publication::new(Instance::Logging, draft));
                    number += 1;
                    records.start(number, publication).await?;
                }
            }
            records.count_work(bytes.len()).await;
        }
        Ok(())
    };
    let outcome = publishing.await;
    records.finish(outcome).await
}
