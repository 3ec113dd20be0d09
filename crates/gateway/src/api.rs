//! The router, and the layers that every request passes through.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::{Method, Uri};
use axum::middleware;
use bellwether::{Instance, Node};
use bellwether_access::Access;
use bellwether_delivery::{Reason, Refusal, max_payload_bytes};
use bellwether_outside::Endpoints;

use crate::http::{admission, body, client, forwarded, guard};
use crate::monitoring::dashboard;
use crate::operating::control::Control;
use crate::operating::mesh_view::KeptSnapshots;
use crate::routes::{self, Class};

/// Maximum size of a message in JSON without its payload: 4 KiB of headers, escaped, and a dozen short texts.
const MAX_FIELDS_BYTES: usize = 64 * 1024;

/// State shared by all handlers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) node: Node,
    pub(crate) access: Access,
    /// `None` if the node is embedded in a program that accepts no control requests.
    pub(crate) control: Option<Control>,
    /// `None` if the program has none.
    pub(crate) endpoints: Option<Endpoints>,
    pub(crate) kept_snapshots: KeptSnapshots,
    /// Returns how many log lines the program has lost, if it counts them.
    pub(crate) dropped_log_lines: Option<fn() -> u64>,
}

impl Api {
    pub(crate) fn router(
        self,
        hosts: guard::OwnHosts,
        team_host: Option<Arc<str>>,
        origins: guard::OtherOrigins,
        is_on_loopback: bool,
    ) -> Router {
        let (access, node) = (self.access.clone(), self.node.clone());
        let admit = move |mut request: Request, next| {
            let class = Class::of(&request);
            request.extensions_mut().insert(class);
            admission::admit(
                node.clone(),
                class,
                forwarded::mark(request, &access, is_on_loopback),
                next,
            )
        };
        let by = (self.access.clone(), self.node.clone());
        let guard = move |request, next| guard::guard(hosts.clone(), team_host.clone(), origins.clone(), request, next);
        let authenticate = move |request, next| client::authenticate(by.clone(), request, next);
        let count = middleware::from_fn_with_state(body::Budget::default(), body::Budget::count);
        routes::router()
            .fallback(unknown_path)
            .method_not_allowed_fallback(wrong_method)
            .layer(count.clone())
            .layer(middleware::from_fn(body::unpack))
            .layer(middleware::from_fn(authenticate))
            .merge(crate::messaging::phoenix::router(self.node.clone(), self.access.clone()).route_layer(count))
            .merge(dashboard::router())
            .layer(middleware::from_fn(admit))
            .layer(middleware::from_fn(guard))
            .with_state(self)
    }

    /// Maximum length of a line or frame with one message: the largest payload of any instance in base64, and the other
    /// fields.
    pub(crate) fn max_line_bytes(&self) -> usize {
        max_payload_bytes(&self.node).div_ceil(3) * 4 + MAX_FIELDS_BYTES
    }

    /// The instance's current limit for payloads.
    pub(crate) fn max_payload_bytes(&self, instance: Instance) -> usize {
        self.node.max_payload_bytes(instance)
    }
}

async fn unknown_path(request: Request) -> Refusal {
    let words = format!("nothing is at {}; GET / lists the paths", request.uri().path());
    Refusal::new(Reason::UnknownPath, words)
}

pub(crate) async fn wrong_method(method: Method, uri: Uri) -> Refusal {
    let words = format!(
        "{} does not take {method}; GET / lists the paths and their methods",
        uri.path()
    );
    Refusal::new(Reason::WrongMethod, words)
}
