//! A server on the loopback interface that takes webhooks.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bellwether_lock::Mutex;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Answers every request and records it, until dropped.
#[derive(Debug)]
pub struct WebhookReceiver {
    address: SocketAddr,
    received: Arc<Mutex<Vec<Webhook>>>,
    _stop: DropGuard,
}

/// A request that was accepted.
#[derive(Debug, Clone)]
pub struct Webhook {
    /// Headers of the request, with names in lower case.
    pub headers: BTreeMap<String, String>,
    /// Body of the request; a string if it is not JSON.
    pub body: Value,
}

impl WebhookReceiver {
    /// Listens on a free port of 127.0.0.1.
    pub async fn start() -> Self {
        Self::answering(StatusCode::OK).await
    }

    /// Listens on a free port of 127.0.0.1, and answers each request with this status. With 422, it repeats the body.
    pub async fn answering(status: StatusCode) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let received = Arc::default();
        let stop = CancellationToken::new();
        tokio::spawn(
            stop.clone()
                .run_until_cancelled_owned(serve(listener, status, Arc::clone(&received))),
        );
        Self {
            address,
            received,
            _stop: stop.drop_guard(),
        }
    }

    /// The URL of a path of this server.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// The requests received so far.
    pub fn received(&self) -> Vec<Webhook> {
        self.received.lock().clone()
    }
}

async fn serve(listener: TcpListener, status: StatusCode, received: Arc<Mutex<Vec<Webhook>>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let received = Arc::clone(&received);
        let service = service_fn(move |request| accept(request, status, Arc::clone(&received)));
        tokio::spawn(async move {
            // A client that goes away is no failure of the test.
            let _ = http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .await;
        });
    }
}

async fn accept(
    request: Request<Incoming>,
    status: StatusCode,
    received: Arc<Mutex<Vec<Webhook>>>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let headers = head.headers.iter();
    let headers =
        headers.map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()));
    let headers = headers.collect();
    let mut response = Response::new(Full::default());
    if let Ok(body) = body.collect().await {
        let body = body.to_bytes();
        // As many frameworks do.
        if status == StatusCode::UNPROCESSABLE_ENTITY {
            *response.body_mut() = body.clone().into();
        }
        let body = serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into());
        let mut received = received.lock();
        received.push(Webhook { headers, body });
    }
    *response.status_mut() = status;
    Ok(response)
}
