//! `INFO`: a description of the node for the client, sent first of all and again when it changes.

use std::net::IpAddr;
use std::ops::Not;

use bellwether_delivery::max_payload_bytes;
use serde::Serialize;

use super::Client;

/// Version of the reference server that has this client protocol: client libraries derive the available features from
/// it.
const PROTOCOL_VERSION: &str = "2.14.0";
/// Level of the JetStream API of that version.
pub(crate) const API_LEVEL: u8 = 4;

#[derive(Serialize)]
struct Info<'a> {
    server_id: &'a str,
    server_name: &'a str,
    version: &'static str,
    /// Version of the Go compiler; every client expects some text here.
    go: &'static str,
    host: IpAddr,
    port: u16,
    headers: bool,
    jetstream: bool,
    /// Version of the JetStream API.
    api_lvl: u8,
    max_payload: usize,
    proto: u8,
    client_id: u64,
    client_ip: IpAddr,
    #[serde(skip_serializing_if = "Not::not")]
    auth_required: bool,
    #[serde(skip_serializing_if = "Not::not")]
    tls_required: bool,
    #[serde(skip_serializing_if = "Not::not")]
    tls_available: bool,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    connect_urls: &'a [String],
    /// Lame duck mode: the node is about to stop.
    #[serde(skip_serializing_if = "Not::not")]
    ldm: bool,
}

impl Client {
    /// Sends `INFO`: first of all, and again when it has changed.
    pub(crate) fn send_info(&mut self) {
        let (name, settings) = (self.server.node.id().as_str(), &self.server.settings);
        let urls = self.server.urls.borrow().clone();
        let info = Info {
            server_id: name,
            server_name: name,
            version: PROTOCOL_VERSION,
            go: "none",
            host: self.server.local.ip(),
            port: self.server.local.port(),
            headers: true,
            jetstream: true,
            api_lvl: API_LEVEL,
            max_payload: self.max_payload,
            proto: 1,
            client_id: self.id,
            client_ip: self.peer.ip(),
            auth_required: self.must_authenticate,
            tls_required: settings.tls.is_some() && settings.tls_required,
            tls_available: settings.tls.is_some(),
            connect_urls: &urls,
            ldm: self.is_draining,
        };
        let out = self.output.tail();
        out.extend_from_slice(b"INFO ");
        // Cannot fail: it writes text and numbers to memory.
        let _ = serde_json::to_writer(&mut *out, &info);
        out.extend_from_slice(b"\r\n");
        self.announced_payload = self.announced_payload.max(self.max_payload);
    }

    /// `INFO` has changed, for example by the addresses of other nodes: sends it again, now or after the first `PONG`.
    pub(crate) fn on_info_changed(&mut self) {
        self.must_resend_info = !self.has_had_pong;
        if self.has_had_pong && self.options.protocol > 0 {
            self.send_info();
        }
    }

    /// The listener is stopping: asks the client to reconnect elsewhere.
    pub(crate) fn on_drain(&mut self) {
        self.is_draining = true;
        self.on_info_changed();
    }

    /// Headers and payload that the client may publish, in bytes; before it is known, the general limits.
    pub(super) fn payload_limit(&self) -> usize {
        let limit = match &self.session {
            Some(session) => session.limits().payload_bytes,
            None => self.server.access.max_payload_bytes(),
        };
        limit.min(max_payload_bytes(&self.server.node))
    }

    /// The limit is part of `INFO`, so clients that accept updates get a new one.
    pub(super) fn update_payload_limit(&mut self) {
        let limit = self.payload_limit();
        if std::mem::replace(&mut self.max_payload, limit) != limit {
            self.on_info_changed();
        }
    }
}
