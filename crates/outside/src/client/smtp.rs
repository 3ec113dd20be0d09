//! Hands one mail to a server, over a connection of its own to an address that has passed the checks. No proxy is used.

use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use bellwether_lock::Mutex;
use bytes::Bytes;
use lettre::Address;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::ClientId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{sleep, timeout};

use super::connecting::Connector;
use super::{Answer, PostError, REQUEST_TIMEOUT};
use crate::network::Connection;
use crate::rules::Secret;
use crate::rules::endpoint::{Endpoint, MailSecurity};

/// Longest wait for the answer to a command (RFC 5321, section 4.5.3.2). lettre has no time limit for a connection that is open.
const ANSWERED_WITHIN: Duration = Duration::from_mins(5);
/// Longest wait for the greeting and the answer to `EHLO`, which lettre takes as one step, and for TLS.
const OPENED_WITHIN: Duration = Duration::from_mins(10);
/// Longest wait for the answer to the text, which a server may scan first. It has the mail by then, so another try would be
/// a copy (RFC 5321, section 4.5.3.2.6).
const CONFIRMED_WITHIN: Duration = Duration::from_mins(10);
/// Longest wait for the answer to `QUIT`. The server has the mail before.
const QUIT_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Mailer {
    security: MailSecurity,
    user: String,
    password: Option<Secret>,
    from: Address,
    to: Vec<Address>,
}

impl Mailer {
    /// `None` if the server or an address is missing or invalid, which the check of the endpoint prevents.
    pub(super) fn new(endpoint: &Endpoint) -> Option<Self> {
        let server = endpoint.mail_server()?;
        let from = endpoint.from.as_ref()?;
        let password = endpoint.secrets.first();
        Some(Self {
            security: server.security,
            user: server.user.as_ref().unwrap_or(from).clone(),
            password: password.filter(|_| server.security != MailSecurity::Plain).cloned(),
            from: from.parse().ok()?,
            to: endpoint.to.iter().map(|to| to.parse().ok()).collect::<Option<_>>()?,
        })
    }

    /// Sends the mail that `message` makes once there is a connection. The status of the answer is a reply code of SMTP.
    pub(super) async fn send(
        &self,
        connector: &Connector,
        message: impl FnOnce() -> Result<Bytes, PostError>,
    ) -> Result<Answer, PostError> {
        let opening = async { within(OPENED_WITHIN, self.connect(connector)).await? };
        let smtp = unless_overtaken(opening, || self.connect(connector)).await?;
        let message = message()?;
        let begin = |mut smtp| async move { Ok((self.begin_mail(&mut smtp).await.or_else(refusal)?, smtp)) };
        let again = || async {
            let begun: (Answer, _) = begin(self.connect(connector).await?).await?;
            // The server may only refuse a second session.
            (begun.0.status < 400).then_some(begun).ok_or(PostError::Invalid)
        };
        let (mut answer, mut smtp) = unless_overtaken(begin(smtp), again).await?;
        if answer.status < 400 {
            match within(CONFIRMED_WITHIN, smtp.message(&message)).await? {
                Ok(reply) => answer.status = reply.code().into(),
                Err(err) => answer = refusal(err.into())?,
            }
        }
        let _ = timeout(QUIT_WITHIN, smtp.abort()).await;
        Ok(answer)
    }

    /// Opens a session, with TLS unless the server is a plain relay.
    pub(super) async fn connect(&self, connector: &Connector) -> Result<AsyncSmtpConnection, PostError> {
        let (host, (mut stream, address)) = (connector.url.host(), connector.connect_socket().await?);
        let no_tls = |source| PostError::Tls {
            host: host.to_owned(),
            source,
        };
        if self.security == MailSecurity::Tls {
            stream = Box::new(connector.transport.tls.secure(host, stream).await.map_err(no_tls)?);
        }
        // Servers refuse `localhost`, and their own name.
        let name = ClientId::Domain(format!("bellwether.{}", self.from.domain()));
        let socket = Box::new(Socket {
            stream: Mutex::new(stream),
            address,
        });
        let mut smtp = AsyncSmtpConnection::connect_with_transport(socket, &name).await?;
        if self.security == MailSecurity::StartTls {
            if !smtp.can_starttls() {
                return Err(no_tls(io::Error::other(
                    "it offers no STARTTLS; a relay without TLS is written smtp+plain://",
                )));
            }
            // That reads the authorities of the system from the disk.
            let domain = host.to_owned();
            let parameters = tokio::task::spawn_blocking(|| TlsParameters::new(domain))
                .await
                .map_err(|err| no_tls(err.into()))??;
            smtp.starttls(parameters, &name)
                .await
                .map_err(|err| no_tls(io::Error::other(err)))?;
        }
        Ok(smtp)
    }

    /// Logs in and names the recipients. With a status below 400, the server then waits for the text.
    async fn begin_mail(&self, smtp: &mut AsyncSmtpConnection) -> Result<Answer, PostError> {
        if let Some(password) = &self.password {
            let login = Credentials::new(self.user.clone(), password.expose().to_owned());
            within(
                ANSWERED_WITHIN,
                smtp.auth(&[Mechanism::Plain, Mechanism::Login], &login),
            )
            .await??;
        }
        let from = Mail::new(Some(self.from.clone()), Vec::new());
        within(ANSWERED_WITHIN, smtp.command(from)).await??;
        // The mailbox of somebody who has left must not keep the page from the others.
        let mut refused = Vec::new();
        for to in &self.to {
            if let Err(err) = within(ANSWERED_WITHIN, smtp.command(Rcpt::new(to.clone(), Vec::new()))).await? {
                let words = format!("not to {to}: {err}");
                refused.push((u16::from(err.status().ok_or(err)?), words));
            }
        }
        let (codes, words): (Vec<u16>, Vec<String>) = refused.into_iter().unzip();
        let (status, is_partial) = match codes.iter().min() {
            Some(&mildest) if codes.len() == self.to.len() => (mildest, false),
            mildest => (
                within(ANSWERED_WITHIN, smtp.command(Data)).await??.code().into(),
                mildest.is_some(),
            ),
        };
        Ok(Answer {
            status,
            is_partial,
            text: words.join("; "),
            ..Answer::default()
        })
    }
}

async fn within<T>(limit: Duration, step: impl Future<Output = T>) -> Result<T, PostError> {
    timeout(limit, step).await.map_err(|_| PostError::TimedOut(limit))
}

/// Waits for a step before the text. A dead connection looks like a slow server, so new connections are tried meanwhile, one at
/// a time.
async fn unless_overtaken<T, F: Future<Output = Result<T, PostError>>>(
    step: impl Future<Output = Result<T, PostError>>,
    again: impl Fn() -> F,
) -> Result<T, PostError> {
    let overtaking = async {
        loop {
            sleep(REQUEST_TIMEOUT).await;
            if let Ok(Ok(done)) = timeout(REQUEST_TIMEOUT, again()).await {
                return Ok(done);
            }
        }
    };
    tokio::select! {
        done = step => done,
        done = overtaking => done,
    }
}

/// The answer in an error that has a reply code.
fn refusal(failure: PostError) -> Result<Answer, PostError> {
    let PostError::Smtp(err) = failure else {
        return Err(failure);
    };
    Ok(Answer {
        text: err.to_string(),
        status: err.status().ok_or(err)?.into(),
        ..Answer::default()
    })
}

/// A connection as lettre takes it. The mutex only makes it `Sync`.
struct Socket {
    stream: Mutex<Connection>,
    address: SocketAddr,
}

impl AsyncTokioStream for Socket {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream.lock()).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_shutdown(context)
    }
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Socket({})", self.address)
    }
}
