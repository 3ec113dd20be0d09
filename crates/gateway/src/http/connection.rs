//! Serves one connection: its requests, and then the WebSocket that the last one may have opened.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, StatusCode};
use axum::response::IntoResponse;
use bellwether_delivery::{Handover, Reason, Refusal, Transport, admit_subscriber};
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::http::client::{is_from_command_line, is_from_operator};
use crate::http::lingering::{self, LentStream};
use crate::http::listener::AcceptedConnection;
use crate::http::output::{Answers, needed_mib};
use crate::http::request_timer::{HEADER_TIMEOUT, IDLE_TIMEOUT, IdleConnections, RequestTimer};

/// Time for a client beyond the limits to send its request, which is the only one, and time until its connection ends.
const EXTRA_HEADER_TIMEOUT: Duration = Duration::from_secs(1);
const EXTRA_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for which a connection takes one more request after the stop. Closed at once, it would swallow the request that a busy
/// client is just sending, and that client could not know whether it was carried out.
const LAST_REQUEST_WITHIN: Duration = Duration::from_millis(200);
/// Buffer per connection and direction. Large enough for a subscription to the maximum number of patterns.
const CONNECTION_BUFFER_BYTES: usize = 128 * 1024;

/// The paths at which clients subscribe or work, and so keep their connections.
const STAYING_PATHS: [&str; 4] = ["/v1/subscribe", "/v1/socket", "/socket/websocket", "/v1/work/"];

/// Serves a client until it disconnects or `stop` is cancelled. If it is beyond the limits (`is_extra`), only a probe
/// or an operator is served.
pub(crate) fn serve(
    client: AcceptedConnection,
    router: (TowerToHyperService<Router>, Answers),
    idle: Arc<IdleConnections>,
    is_extra: bool,
    stop: CancellationToken,
) -> impl Future<Output = ()> {
    let span = tracing::error_span!("client", peer = client.origin());
    let serving = serve_client(client, router, idle, is_extra, stop).instrument(span);
    async move {
        match is_extra {
            false => serving.await,
            true => drop(timeout(EXTRA_TIMEOUT, serving).await),
        }
    }
}

async fn serve_client(
    client: AcceptedConnection,
    router: (TowerToHyperService<Router>, Answers),
    idle: Arc<IdleConnections>,
    is_extra: bool,
    stop: CancellationToken,
) {
    let address = client.origin();
    let opened = tokio::select! {
        // Boxed, since a handshake of TLS is larger than all that follows.
        opened = Box::pin(client.open()) => opened,
        () = stop.cancelled() => return,
    };
    let (stream, peer) = match opened {
        Ok(opened) => opened,
        Err(err) => {
            tracing::debug!(%err, "client connection failed before its first request");
            return;
        }
    };
    let (stream, returned) = LentStream::new(stream);
    let handover = Handover::new(stop.clone(), &address);
    serve_requests(stream, peer, handover.clone(), router, idle, is_extra, &stop).await;
    if let Some(session) = handover.into_session() {
        session.await;
    }
    let closing = async {
        if let Ok(stream) = returned.await {
            lingering::close(stream).await;
        }
    };
    tokio::select! {
        () = closing => {}
        () = stop.cancelled() => {}
    }
}

async fn serve_requests(
    stream: LentStream,
    peer: Transport,
    handover: Handover,
    (router, answers): (TowerToHyperService<Router>, Answers),
    idle: Arc<IdleConnections>,
    is_extra: bool,
    stop: &CancellationToken,
) {
    let (idle_timeout, header_timeout) = match is_extra {
        false => (IDLE_TIMEOUT, HEADER_TIMEOUT),
        true => (EXTRA_HEADER_TIMEOUT, EXTRA_HEADER_TIMEOUT),
    };
    let places = idle.places;
    let timer = RequestTimer {
        idle,
        has_received: stream.has_received.clone(),
        header_timeout,
    };
    let (stopping, is_subscriber) = (stop.clone(), Arc::new(AtomicBool::new(false)));
    let has_subscribed = is_subscriber.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        let (uri, needed_mib) = (request.uri(), needed_mib(&request));
        let stays = needed_mib.is_some() && STAYING_PATHS.iter().any(|beginning| uri.path().starts_with(beginning));
        let admitted = match (is_extra || stays) && !is_from_operator(uri, request.headers()) {
            true if is_extra => Err(too_many_connections(places)),
            true => admit_subscriber(&answers.node),
            false => Ok(()),
        };
        // An operator has to see why the node has no room.
        let needed_mib = needed_mib.filter(|mib| *mib > 0 || stays || !is_from_command_line(request.headers()));
        has_subscribed.store(request.uri().path() == "/v1/subscribe", Ordering::Relaxed);
        request.extensions_mut().insert(peer);
        request.extensions_mut().insert(handover.clone());
        let served = admitted.map(|()| router.call(request));
        let (answers, is_last) = (answers.clone(), stopping.is_cancelled() || served.is_err());
        async move {
            let mut response = match served {
                Ok(served) => answers.counted(needed_mib, served).await,
                Err(err) => err.into_response(),
            };
            if is_last && response.status() != StatusCode::SWITCHING_PROTOCOLS {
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
    let mut connection = Box::pin(connection);
    let closing = async {
        stop.cancelled().await;
        // The next request of a subscriber only subscribes again.
        if !is_subscriber.load(Ordering::Relaxed) {
            sleep(LAST_REQUEST_WITHIN).await;
        }
    };
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = closing => {
            connection.as_mut().graceful_shutdown();
            connection.as_mut().await
        }
    };
    if let Err(err) = ended {
        tracing::debug!(%err, "connection ended early");
    }
}

fn too_many_connections(places: usize) -> Refusal {
    let words = format!(
        "this node has no place for more clients: {places} connections are idle, which is the maximum, or it lacks \
         memory or may not open more files; try again later"
    );
    Refusal::new(Reason::TooManyConnections, words)
}
