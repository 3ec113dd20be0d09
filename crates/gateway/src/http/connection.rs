//! Serves one connection: its requests, and then the WebSocket or the endless answer that the last one may have opened.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, StatusCode};
use bellwether_delivery::Handover;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::time::{sleep, timeout};
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::api::Api;
use crate::http::body::Unread;
use crate::http::endless::{Endless, RestOfBody, Takeover};
use crate::http::exchange::{self, Connection};
use crate::http::lingering::{self, LentStream};
use crate::http::listener::AcceptedConnection;
use crate::http::request_timer::{HEADER_TIMEOUT, IDLE_TIMEOUT, IdleConnections, RequestTimer};

/// Time for a client beyond the limits to send its request, which is the only one, and time until its connection ends.
const EXTRA_HEADER_TIMEOUT: Duration = Duration::from_secs(1);
const EXTRA_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a connection takes one more request after the stop. Closed at once, it would swallow the request that a busy
/// client is just sending, and that client could not know whether it was carried out.
const LAST_REQUEST_WITHIN: Duration = Duration::from_millis(200);
/// Buffer per connection and direction. Large enough for a subscription to the maximum number of patterns.
const CONNECTION_BUFFER_BYTES: usize = 128 * 1024;

/// Serves a client until it disconnects or `stop` is cancelled. If it is beyond the limits (`is_extra`), only a probe
/// or an operator is served.
pub(crate) fn serve(
    client: AcceptedConnection,
    api: Api,
    idle: Arc<IdleConnections>,
    is_extra: bool,
    stop: CancellationToken,
) -> impl Future<Output = ()> {
    let address = client.origin();
    let span = tracing::error_span!("client", peer = address);
    let serving = serve_client(client, address, api, idle, is_extra, stop).instrument(span);
    // An `async` block around it would hold it twice, for each connection.
    match is_extra {
        false => Either::Left(serving),
        true => Either::Right(Box::pin(async { drop(timeout(EXTRA_TIMEOUT, serving).await) })),
    }
}

async fn serve_client(
    client: AcceptedConnection,
    address: String,
    api: Api,
    idle: Arc<IdleConnections>,
    is_extra: bool,
    stop: CancellationToken,
) {
    let account = client.account(&api.access).await;
    let opened = tokio::select! {
        // Boxed, since a handshake of TLS is larger than all that follows.
        opened = Box::pin(client.open()) => opened,
        () = stop.cancelled() => return,
    };
    let (stream, transport) = match opened {
        Ok(opened) => opened,
        Err(err) => {
            tracing::debug!(%err, "client connection failed before its first request");
            return;
        }
    };
    let (stream, mut returned) = LentStream::new(Box::new(stream));
    let handover = Handover::new(stop.clone(), &address);
    let connection = Arc::new(Connection {
        api,
        transport,
        account,
        handover: handover.clone(),
        beyond: is_extra.then_some(idle.places),
    });
    // Boxed, so that a subscriber does not keep its memory.
    let rest = Box::pin(serve_requests(stream, connection, idle, &stop)).await;
    if let Some(session) = handover.into_session() {
        session.await;
    }
    let Ok(mut stream) = returned.try_recv() else { return };
    if let Some(rest) = rest
        && let Err(err) = rest.write(&mut stream).await
    {
        return tracing::debug!(%err, "connection ended early");
    }
    Box::pin(stop.run_until_cancelled(lingering::close(stream))).await;
}

/// Returns the rest of the last answer if that is [endless](Endless).
async fn serve_requests(
    stream: LentStream,
    connection: Arc<Connection>,
    idle: Arc<IdleConnections>,
    stop: &CancellationToken,
) -> Option<RestOfBody> {
    let is_extra = connection.beyond.is_some();
    let (idle_timeout, header_timeout) = match is_extra {
        false => (IDLE_TIMEOUT, HEADER_TIMEOUT),
        true => (EXTRA_HEADER_TIMEOUT, EXTRA_HEADER_TIMEOUT),
    };
    let timer = RequestTimer {
        idle,
        has_received: stream.has_received.clone(),
        header_timeout,
    };
    let (is_flushed, takeover) = (stream.is_flushed.clone(), Takeover::default());
    let (stopping, taking_over) = (stop.clone(), takeover.clone());
    let service = service_fn(move |request: Request<Incoming>| {
        let (takeover, version, is_last) = (taking_over.clone(), request.version(), stopping.is_cancelled());
        let connection = connection.clone();
        let (request, unread) = Unread::watch(request);
        async move {
            let mut response = exchange::answer(connection, request).await;
            let is_last = !unread.discard().await || is_last;
            let is_endless = response.extensions().get::<Endless>().is_some();
            if is_endless {
                response = response.map(|body| takeover.first_part(body, version));
            }
            if (is_last || is_endless) && response.status() != StatusCode::SWITCHING_PROTOCOLS {
                response
                    .headers_mut()
                    .insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        }
    });
    let connection = http1::Builder::new()
        .timer(timer)
        .header_read_timeout(idle_timeout)
        .keep_alive(!is_extra)
        // Otherwise, large answers may be copied into a buffer that never shrinks.
        .writev(true)
        .max_buf_size(CONNECTION_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    let closing = async {
        stop.cancelled().await;
        sleep(LAST_REQUEST_WITHIN).await;
    };
    let (mut connection, mut closing, mut is_closing) = (pin!(connection), pin!(closing), false);
    poll_fn(|context| {
        if !is_closing && closing.as_mut().poll(context).is_ready() {
            is_closing = true;
            connection.as_mut().graceful_shutdown();
        }
        if let Poll::Ready(ended) = connection.as_mut().poll(context) {
            let _ = ended.inspect_err(|err| tracing::debug!(%err, "connection ended early"));
            return Poll::Ready(None);
        }
        // What hyper has not written would be lost with it.
        let rest = is_flushed.load(Ordering::Relaxed).then(|| takeover.take());
        rest.flatten().map_or(Poll::Pending, |rest| Poll::Ready(Some(rest)))
    })
    .await
}
