//! The options of a client.

use std::path::PathBuf;
use std::time::Duration;

use crate::address::{AddressError, NodeAddress};
use crate::client::Client;
use crate::error::CallError;
use crate::token::Token;

/// How a [`Client`] connects. Created by [`Client::options`].
///
/// ```no_run
/// use std::time::Duration;
///
/// use bellwether_client::Client;
///
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::options()
///     .token_file("/run/credentials/billing/token")
///     .ca_file("/etc/bellwether/ca.pem")
///     .answer_timeout(Duration::from_secs(10))
///     .connect("https://node.example:7480")
///     .await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "nothing is dialed before `connect`"]
pub struct Options {
    pub(crate) token: Option<Token>,
    token_in_the_clear: bool,
    #[cfg_attr(not(feature = "tls"), allow(dead_code, reason = "only TLS uses it"))]
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) connect_timeout: Duration,
    pub(crate) answer_timeout: Duration,
    pub(crate) silence_timeout: Duration,
    pub(crate) repeat_within: Duration,
    pub(crate) slows_down: bool,
    pub(crate) connections: usize,
    pub(crate) user_agent: Option<String>,
    pub(crate) report_token: Option<fn(Option<&CallError>)>,
}

/// The settings of every connection of a client.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) node: NodeAddress,
    pub(crate) options: Options,
    #[cfg(feature = "tls")]
    pub(crate) tls: bellwether_http::TlsClient,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            token: None,
            token_in_the_clear: false,
            ca_file: None,
            connect_timeout: Duration::from_secs(5),
            answer_timeout: Duration::from_secs(30),
            silence_timeout: Duration::from_secs(45),
            // A node that its supervisor restarts is back within a second or two.
            repeat_within: Duration::from_secs(5),
            slows_down: false,
            connections: 8,
            user_agent: None,
            report_token: None,
        }
    }
}

impl Options {
    /// Lets streams wait until the token file has a token that the node accepts. `report` gets the first refusal, and `None` at the end
    /// of the wait.
    #[doc(hidden)]
    pub fn waiting_for_token(mut self, report: fn(Option<&CallError>)) -> Self {
        self.report_token = Some(report);
        self
    }

    /// Authenticates the program with a token. Default: no token, which makes the client anonymous.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(Token::Given(token.into()));
        self
    }

    /// Authenticates the program with a token from a file, which holds one word of at most 8 KiB. The file is read for
    /// each new connection, and when the node rejects the token. So the file can be replaced while the program runs:
    /// requests, subscriptions and workers go on with the new token.
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.token = Some(Token::File(path.into()));
        self
    }

    /// Allows sending the token over plain `http://` to another host, where every host on the way can read it. Without
    /// this, the client refuses such an address.
    pub fn dangerous_token_in_the_clear(mut self) -> Self {
        self.token_in_the_clear = true;
        self
    }

    /// Trusts only the authorities in this PEM file, instead of the system's authorities. Only used for `https://`. The
    /// file is read for each new connection, so it can be replaced while the program runs.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.ca_file = Some(path.into());
        self
    }

    /// Longest wait for a new connection. Default: 5 s.
    pub fn connect_timeout(mut self, longest: Duration) -> Self {
        self.connect_timeout = longest;
        self
    }

    /// Longest wait for an answer, in addition to the time that the request asks the node to wait. Default: 30 s. A
    /// node takes up to 7 s to answer a subscribe.
    pub fn answer_timeout(mut self, longest: Duration) -> Self {
        self.answer_timeout = longest;
        self
    }

    /// A subscription that receives nothing for this long counts as lost. Default: 45 s. A node sends something every
    /// 15 s, so values below 20 s would cut healthy streams.
    pub fn silence_timeout(mut self, longest: Duration) -> Self {
        self.silence_timeout = longest;
        self
    }

    /// Longest wait for a node to come back if the connection was lost before the answer to a message, or the node is
    /// being restarted. Default: 5 s. Then the message is sent again; the node publishes it only once. With zero, it is
    /// not sent again, and its outcome may stay unknown. Requests that only read are repeated for as long while a proxy
    /// answers that the node is away.
    pub fn repeat_within(mut self, longest: Duration) -> Self {
        self.repeat_within = longest;
        self
    }

    /// Asks the node to slow batches down at the client's rate limit.
    #[doc(hidden)]
    pub fn slow_down(mut self) -> Self {
        self.slows_down = true;
        self
    }

    /// Most requests under way at once; further ones wait. Default: 8; at least 1. Each [`Client::subscribe`] uses a connection
    /// of its own in addition, and all buses and batches share one more.
    pub fn connections(mut self, most: usize) -> Self {
        self.connections = most.max(1);
        self
    }

    /// Names the program in the header `User-Agent`. Default: none.
    pub fn user_agent(mut self, name: impl Into<String>) -> Self {
        self.user_agent = Some(name.into());
        self
    }

    /// Connects to the node, and keeps the connection for the first request.
    ///
    /// # Errors
    /// [`ConnectError`] if the options or the address are invalid, or the node cannot be reached. There is one attempt.
    pub async fn connect(self, node: impl AsAddress) -> Result<Client, ConnectError> {
        let client = self.client(node)?;
        client.dial().await.map_err(|source| ConnectError::Call { source })?;
        Ok(client)
    }

    /// Creates a client that connects when it is first used, for programs that may start before their node.
    ///
    /// # Errors
    /// [`ConnectError`] if the address is invalid, or the token would be readable on its way.
    pub fn client(self, node: impl AsAddress) -> Result<Client, ConnectError> {
        let node = node.as_address().map_err(|source| ConnectError::Address { source })?;
        if self.token.is_some() && !self.token_in_the_clear && node.is_readable_on_the_way() {
            return Err(ConnectError::TokenInTheClear { node });
        }
        Ok(Client::new(Settings {
            node,
            #[cfg(feature = "tls")]
            tls: bellwether_http::TlsClient::new(self.ca_file.clone()),
            options: self,
        }))
    }
}

/// A type that can be converted to the address of a node: a [`NodeAddress`] or text.
pub trait AsAddress {
    /// Converts it to an address.
    ///
    /// # Errors
    /// [`AddressError`] if the text is not a valid address.
    fn as_address(&self) -> Result<NodeAddress, AddressError>;
}

impl AsAddress for NodeAddress {
    fn as_address(&self) -> Result<NodeAddress, AddressError> {
        Ok(self.clone())
    }
}

impl AsAddress for &NodeAddress {
    fn as_address(&self) -> Result<NodeAddress, AddressError> {
        Ok((*self).clone())
    }
}

impl AsAddress for &str {
    fn as_address(&self) -> Result<NodeAddress, AddressError> {
        self.parse()
    }
}

impl AsAddress for &String {
    fn as_address(&self) -> Result<NodeAddress, AddressError> {
        self.parse()
    }
}

impl AsAddress for String {
    fn as_address(&self) -> Result<NodeAddress, AddressError> {
        self.parse()
    }
}

/// Why a client could not be created or connected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The address is invalid.
    #[error("the address of the node is invalid")]
    Address {
        /// Why it is invalid.
        source: AddressError,
    },
    /// The token would be sent where others can read it.
    #[error(
        "the token is not sent to {node}, because others could read it on the way: use https://, or a socket or port of \
         this host"
    )]
    TokenInTheClear {
        /// Address that it would have been sent to.
        node: NodeAddress,
    },
    /// The connection failed.
    #[error(transparent)]
    Call {
        /// The cause.
        source: CallError,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_not_sent_over_plain_http_to_another_host() {
        let client = |node: &str, options: Options| options.token("s3cret").client(node);
        for node in ["http://192.0.2.7", "http://node.example:7480"] {
            let err = client(node, Options::default()).unwrap_err();
            assert!(matches!(err, ConnectError::TokenInTheClear { .. }), "{err}");
            assert!(client(node, Options::default().dangerous_token_in_the_clear()).is_ok());
        }
        for node in ["http://127.0.0.3", "https://node.example", "unix:/run/a.sock"] {
            assert!(client(node, Options::default()).is_ok(), "{node}");
        }
        assert!(Options::default().client("http://192.0.2.7").is_ok());
    }

    #[test]
    fn debug_output_holds_no_token() {
        let options = Options::default().token("s3cret");
        assert!(!format!("{options:?}").contains("s3cret"));
        let client = options.client("http://127.0.0.1").unwrap();
        assert!(!format!("{client:?}").contains("s3cret"));
    }
}
