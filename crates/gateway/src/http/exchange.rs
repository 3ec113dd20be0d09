//! The way of every request to its handler: the guards, in their order.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::extract::{FromRef, FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use bellwether::{Need, ReadRoom, ReaderKind};
use bellwether_access::LocalAccount;
use bellwether_delivery::{Arrival, Handover, Place, Refusal, Transport};

use crate::api::Api;
use crate::http::admission::{MaxKept, Unloaded};
use crate::http::body::{self, Share};
use crate::http::client::{self, Client};
use crate::http::{admission, cors, forwarded};
use crate::routes::{self, Authentication, Found, Route};

/// What the requests of one connection share.
pub(crate) struct Connection {
    pub(crate) api: Api,
    pub(crate) transport: Transport,
    pub(crate) account: Option<Arc<LocalAccount>>,
    pub(crate) handover: Handover,
    /// For a connection beyond the limits: the number of idle connections that its listener allows.
    pub(crate) beyond: Option<usize>,
}

impl Connection {
    fn arrival(&self, is_forwarded: bool) -> Arrival {
        Arrival {
            transport: self.transport,
            account: self.account.clone(),
            is_forwarded,
        }
    }
}

/// What the guards have found out about a request. Handlers take their arguments from it.
#[derive(Clone)]
pub(crate) struct Exchange {
    pub(crate) connection: Arc<Connection>,
    /// The path of its route, with the names of the parameters.
    pub(crate) path: &'static str,
    /// `None` only for a route that needs no credentials, or checks them itself.
    pub(crate) client: Option<Client>,
    pub(crate) is_forwarded: bool,
    pub(crate) share: Share,
    pub(crate) max_kept: MaxKept,
}

/// Answers a request.
pub(crate) async fn answer(connection: Arc<Connection>, request: Request) -> Response {
    let is_head = request.method() == Method::HEAD;
    let mut response = match connection.api.guard.check(&request, connection.transport) {
        Err(refusal) => refusal.into_response(),
        Ok(Some(origin)) if cors::is_preflight(&request) => cors::allow(origin, cors::preflight(&request)),
        Ok(Some(origin)) => cors::allow(origin, admit(connection, request).await),
        Ok(None) => admit(connection, request).await,
    };
    if is_head && let Some(bytes) = std::mem::take(response.body_mut()).size_hint().exact() {
        response.headers_mut().insert(header::CONTENT_LENGTH, bytes.into());
    }
    response
}

/// Answers a request that no foreign page has sent.
async fn admit(connection: Arc<Connection>, mut request: Request) -> Response {
    let (api, transport) = (&connection.api, connection.transport);
    let found = routes::find(&request);
    let class = found.class;
    let is_forwarded = forwarded::is_forwarded(request.headers(), transport, api.guard.is_on_loopback);
    if is_forwarded && api.access.is_open() && class.authentication != Authentication::Optional {
        api.access.note_forwarded();
    }
    if let Err(refusal) = admission::admit(&api.node, class, connection.beyond) {
        return ([(header::CONNECTION, HeaderValue::from_static("close"))], refusal).into_response();
    }
    let arrival = connection.arrival(is_forwarded);
    let (client, asks_for_token) = match client::authenticate(api, &arrival, class, &mut request) {
        Ok(authenticated) => authenticated,
        Err(refusal) => return refusal.into_response(),
    };
    let shut_out = client::shut_out(client.as_ref(), request.uri().path());
    let exchange = Exchange {
        connection: connection.clone(),
        path: found.route.map_or("", |route| route.path),
        client,
        is_forwarded,
        share: Share::default(),
        max_kept: MaxKept::default(),
    };
    let mut response = tokio::select! {
        biased;
        handled = handle(found, request, exchange) => handled.into_response(),
        refusal = shut_out => refusal.into_response(),
    };
    if asks_for_token {
        let headers = response.headers_mut();
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    admission::count(&api.node, response).await
}

/// Calls the handler, with the body if the client may send one, once there is memory for the answer.
async fn handle(found: Found, mut request: Request, mut exchange: Exchange) -> Result<Response, Refusal> {
    let window = match found.class.authentication {
        Authentication::Unchecked => 0,
        _ => body::unpack(&mut request).await?,
    };
    let Some(route) = found.route else {
        return Ok(found.refusal(&request));
    };
    match route.need {
        Some(need) => need.check(exchange.client.as_ref())?,
        None => *request.body_mut() = Body::empty(),
    }
    let api = &exchange.connection.api;
    // The body counts until the request is answered.
    let share = api.bodies.count(exchange.client.as_ref(), request.body_mut(), window);
    exchange.share = share.clone();
    let pool = &exchange.connection.api.node.internals().client_memory().output;
    // Any list may be large. Probes never wait.
    let is_list = request.method() == Method::GET && route.class.authentication == Authentication::Required;
    if route.class.building_bytes > 0 || is_list && !route.class.stays && !pool.admits(Need::READ) {
        return Box::pin(build(route, request, exchange)).await;
    }
    Ok((route.handler)(request, exchange).await)
}

/// Answers a request that only reads. If the answer has to wait for memory, it is dropped and built again.
async fn build(route: &Route, request: Request, exchange: Exchange) -> Result<Response, Refusal> {
    let node = exchange.connection.api.node.clone();
    let pool = &node.internals().client_memory().output;
    let pace = Place::current().pace();
    let reserving = ReadRoom::reserve(pool, route.class.building_bytes, pace, ReaderKind::Request);
    let mut room = admission::within_time(&node, reserving).await?;
    let (head, _) = request.into_parts();
    if room.is_on_trial() && route.class.building_bytes > 0 {
        let on_trial = Exchange {
            max_kept: MaxKept(room.max_kept()),
            ..exchange.clone()
        };
        let response = (route.handler)(Request::from_parts(head.clone(), Body::empty()), on_trial).await;
        let unloaded = response.extensions().get::<Unloaded>().copied();
        // A stream counts its own chunks.
        let built = response.body().size_hint().exact().unwrap_or(0) as usize;
        if room.keeps(unloaded.map_or(built, |Unloaded(bytes)| bytes)) && unloaded.is_none() {
            return Ok(response);
        }
        drop(response);
        admission::within_time(&node, room.end_trial()).await?;
    }
    Ok((route.handler)(Request::from_parts(head, Body::empty()), exchange).await)
}

impl FromRef<Exchange> for Api {
    fn from_ref(exchange: &Exchange) -> Self {
        exchange.connection.api.clone()
    }
}

/// Lets handlers take these parts of an exchange as arguments.
macro_rules! arguments {
    ($($argument:ty = |$exchange:ident| $value:expr;)+) => {$(
        impl FromRequestParts<Exchange> for $argument {
            type Rejection = Infallible;

            async fn from_request_parts(_: &mut Parts, $exchange: &Exchange) -> Result<Self, Infallible> {
                Ok($value)
            }
        }
    )+};
}

arguments! {
    Arrival = |exchange| exchange.connection.arrival(exchange.is_forwarded);
    Handover = |exchange| exchange.connection.handover.clone();
    Share = |exchange| exchange.share.clone();
    MaxKept = |exchange| exchange.max_kept;
}
