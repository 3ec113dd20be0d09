//! The node to connect to and its credentials: from flags, the environment, a context or the defaults, in this order.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use bellwether_client::{CallError, Client, ConnectError, NodeAddress, Options};
use clap::Args;
use serde::{Deserialize, Serialize};

use crate::arguments::SHARED_OPTIONS_ORDER;
use crate::arguments::values::variable;
use crate::contexts::{ContextName, Contexts};
use crate::failure::{Failure, print_stderr};
use crate::output::printable;
use crate::settings::Settings;

const NODE: &str = "BELLWETHER_NODE";
const TOKEN: &str = "BELLWETHER_TOKEN";
const TOKEN_FILE: &str = "BELLWETHER_TOKEN_FILE";
const CA: &str = "BELLWETHER_CA";
const CONTEXT: &str = "BELLWETHER_CONTEXT";
/// Time between two attempts to connect to a node that has not started yet.
const CONNECT_PAUSE: Duration = Duration::from_millis(500);
/// By this name, a node recognises the command line, and serves it even when programs use up all connections.
const USER_AGENT: &str = concat!("bellwether/", env!("CARGO_PKG_VERSION"));

/// How to connect to a node: options of the command line, and the TOML file of a context. What is not given may be set
/// by the environment or another context.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Context {
    /// Node to connect to: `http://HOST:PORT`, `https://HOST:PORT`, `unix:PATH`, or HOST, by https unless it is local [env: BELLWETHER_NODE] [default:
    /// http://127.0.0.1:7480]
    #[arg(long, global = true, display_order = SHARED_OPTIONS_ORDER, value_name = "URL", value_parser = parse_node)]
    pub(crate) node: Option<NodeAddress>,
    /// Read the access token from FILE [env: BELLWETHER_TOKEN_FILE]
    #[arg(long, global = true, display_order = SHARED_OPTIONS_ORDER, value_name = "FILE", conflicts_with = "token")]
    pub(crate) token_file: Option<PathBuf>,
    /// Access token; other users of this host may see it, so prefer `--token-file` [env: BELLWETHER_TOKEN]
    #[arg(long, global = true, display_order = SHARED_OPTIONS_ORDER)]
    pub(crate) token: Option<Token>,
    /// Trust only the CA certificates in this PEM file [env: BELLWETHER_CA] [default: those of the system]
    #[arg(long, global = true, display_order = SHARED_OPTIONS_ORDER, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    #[arg(skip)]
    pub(crate) description: Option<String>,
}

/// An access token. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Token(String);

impl From<&str> for Token {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(…)")
    }
}

/// The options that select a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub(crate) struct ConnectOptions {
    #[command(flatten)]
    pub(crate) given: Context,
    /// Connect with this context, see `bellwether context` [env: BELLWETHER_CONTEXT] [default: the selected one]
    #[arg(long, global = true, display_order = SHARED_OPTIONS_ORDER, value_name = "NAME")]
    context: Option<ContextName>,
}

impl ConnectOptions {
    /// Whether options name a node, by its address or a context.
    pub(crate) fn names_node(&self) -> bool {
        self.given.node.is_some() || self.context.is_some()
    }

    /// The address of the node, if anything names one.
    pub(crate) fn node(&self) -> Result<Option<NodeAddress>, Failure> {
        Ok(self.target()?.node)
    }

    /// These options, with the address of the node that has these settings if nothing else names a node. Without a
    /// configuration file, it is the node of the service on this host.
    pub(crate) fn or_node_of(mut self, settings: &Settings) -> Self {
        // An error is reported by the command when it connects.
        if matches!(self.node(), Ok(None)) {
            self.given.node = settings.with_file_of_service().node_address();
        }
        self
    }

    /// Connects to the node, without retries.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        Ok(self.target()?.connect().await?)
    }

    /// Connects to the node. A command that `is_lasting` waits for a node that starts late, and its streams wait for a good token in
    /// its file: a service manager would give it up after a few starts.
    pub(crate) async fn connect_lasting(&self, is_lasting: bool) -> Result<Client, Failure> {
        if !is_lasting {
            return self.connect().await;
        }
        let client = self.client_with(|options| options.waiting_for_token(report_token))?;
        let mut has_waited = false;
        while let Err(err) = client.dial().await {
            if !client.may_resume_after(&err) {
                return Err(err.into());
            }
            if !std::mem::replace(&mut has_waited, true) {
                print_stderr(format_args!("{err}; trying until it is there"));
                if let Failure::Failed { hint: Some(hint), .. } = err.into() {
                    print_stderr(format_args!("  {hint}"));
                }
            }
            tokio::time::sleep(CONNECT_PAUSE).await;
        }
        if has_waited {
            print_stderr("the node is there");
        }
        Ok(client)
    }

    /// A client that connects at its first request.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.client_with(|options| options)
    }

    /// Connects to the node for a call whose answer may take up to `timeout`.
    pub(crate) async fn connect_with_timeout(&self, timeout: Duration) -> Result<Client, Failure> {
        let target = self.target()?;
        let options = target.options().answer_timeout(timeout);
        Ok(options.connect(target.node()).await?)
    }

    /// A client with further options, which connects at its first request.
    pub(crate) fn client_with(&self, change: impl FnOnce(Options) -> Options) -> Result<Client, Failure> {
        let target = self.target()?;
        Ok(change(target.options()).client(target.node())?)
    }

    fn target(&self) -> Result<Context, Failure> {
        self.resolve(
            |name| variable(name).and_then(|value| value.into_string().ok()),
            &Contexts::of_user,
        )
    }

    /// Merges all sources. A context that is named by a flag overrides the environment. The token and the certificates
    /// of a context are meant for its own node only, so they are ignored if another one is given.
    fn resolve(
        &self,
        environment: impl Fn(&str) -> Option<String>,
        contexts: &dyn Fn() -> Result<Contexts, Failure>,
    ) -> Result<Context, Failure> {
        let environment = |name: &str| environment(name).filter(|value| !value.is_empty());
        let given = self.given.clone();
        let named = self.context.as_ref().map(|name| contexts()?.read(name)).transpose()?;
        let named = named.filter(|context| given.node.is_none() || given.node == context.node);
        let given = given.or(named.unwrap_or_default());
        let variables = Context {
            // Not read if there is a node already, so that an invalid one does no harm.
            node: match given.node {
                None => environment(NODE)
                    .map(|node| of_variable(NODE, parse_node(&node)))
                    .transpose()?,
                Some(_) => None,
            },
            token: environment(TOKEN).map(Token),
            token_file: environment(TOKEN_FILE).map(PathBuf::from),
            ca: environment(CA).map(PathBuf::from),
            description: None,
        };
        let target = given.or(variables);
        match target.node {
            Some(_) => Ok(target),
            None => Ok(target.or(default_context(environment(CONTEXT), contexts)?)),
        }
    }
}

/// Says that the node refuses the token, or with `None` that it has accepted one again.
fn report_token(refusal: Option<&CallError>) {
    match refusal {
        Some(refusal) => print_stderr(printable(&format!(
            "{refusal}; waiting for a good token in the token file"
        ))),
        None => print_stderr("the node accepts the token"),
    }
}

/// Names the environment variable in the error of its parser.
fn of_variable<T, E: std::error::Error + Send + Sync + 'static>(
    variable: &str,
    parsed: Result<T, E>,
) -> Result<T, Failure> {
    parsed
        .with_context(|| format!("{variable} is invalid"))
        .map_err(Failure::Usage)
}

/// The context that the environment names, or the selected one, if any.
fn default_context(
    named: Option<String>,
    contexts: &dyn Fn() -> Result<Contexts, Failure>,
) -> Result<Context, Failure> {
    let name = match named {
        Some(name) => Some(of_variable(CONTEXT, name.parse())?),
        None => match contexts() {
            Ok(contexts) => contexts.selected()?,
            // Without a home directory there are no contexts, which is not an error.
            Err(_) => None,
        },
    };
    match name {
        Some(name) => contexts()?.read(&name),
        None => Ok(Context::default()),
    }
}

impl Context {
    /// Returns this context, with missing settings from another one. A token replaces a token file, and the other way
    /// round.
    fn or(self, other: Self) -> Self {
        let (token, token_file) = match (self.token, self.token_file) {
            (None, None) => (other.token, other.token_file),
            own => own,
        };
        Self {
            node: self.node.or(other.node),
            token,
            token_file,
            ca: self.ca.or(other.ca),
            description: self.description.or(other.description),
        }
    }

    fn node(&self) -> NodeAddress {
        self.node.clone().unwrap_or_default()
    }

    pub(crate) async fn connect(&self) -> Result<Client, ConnectError> {
        self.options().connect(self.node()).await
    }

    fn options(&self) -> Options {
        let options = Client::options().user_agent(USER_AGENT);
        let options = match (&self.token, &self.token_file) {
            (Some(Token(token)), _) => options.token(token),
            (None, Some(path)) => options.token_file(path),
            (None, None) => options,
        };
        match &self.ca {
            None => options,
            Some(path) => options.ca_file(path),
        }
    }
}

/// A URL, or a host with or without its port. A token goes to another host only by TLS, unless the URL says otherwise.
fn parse_node(text: &str) -> Result<NodeAddress, bellwether_client::AddressError> {
    text.parse().or_else(|err| {
        let host = text
            .rsplit_once(':')
            .map_or(text, |(host, _)| host)
            .trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
        let url = format!("{}://{text}", if is_local { "http" } else { "https" });
        url.parse().ok().filter(|_| !text.contains('/')).ok_or(err)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    fn node(text: &str) -> Option<NodeAddress> {
        Some(text.parse().unwrap())
    }

    fn token(text: &str) -> Option<Token> {
        Some(text.into())
    }

    /// Resolves `given` in this environment. The contexts `prod` and `test` exist, and `test` is selected.
    fn resolved(given: &ConnectOptions, environment: &[(&str, &str)]) -> Context {
        let folder = tempfile::tempdir().unwrap();
        let contexts = || Ok(Contexts::at(folder.path().to_owned()));
        for name in ["prod", "test"] {
            let context = Context {
                node: node(&format!("https://{name}.example")),
                token: token(&format!("{name}-token")),
                ca: Some(format!("/{name}.pem").into()),
                ..Context::default()
            };
            let name = name.parse().unwrap();
            Contexts::at(folder.path().to_owned()).add(&name, &context).unwrap();
        }
        Contexts::at(folder.path().to_owned())
            .select(&"test".parse().unwrap())
            .unwrap();
        let environment = |name: &str| {
            let found = environment.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        given.resolve(environment, &contexts).unwrap()
    }

    #[test]
    fn flags_override_the_environment_then_the_context_then_the_default() {
        let (test, prod) = (
            "https://test.example:7480 test-token",
            "https://prod.example:7480 prod-token",
        );
        for (flags, environment, expected) in [
            ("", &[][..], test),
            ("", &[(CONTEXT, "prod")], prod),
            ("", &[(NODE, ""), (CONTEXT, "prod")], prod),
            ("", &[(TOKEN_FILE, "/f")], "https://test.example:7480 /f"),
            // The token of a context is not sent to another node.
            (
                "",
                &[(NODE, "http://127.0.0.2"), (CONTEXT, "prod")],
                "http://127.0.0.2:7480 -",
            ),
            (
                "--node http://127.0.0.3",
                &[(NODE, "http://127.0.0.2"), (TOKEN, "env")],
                "http://127.0.0.3:7480 env",
            ),
            (
                "--context prod",
                &[(NODE, "http://127.0.0.2"), (TOKEN, "env"), (CONTEXT, "test")],
                prod,
            ),
        ] {
            let target = resolved(&parsed(flags), environment);
            let token = match (&target.token, &target.token_file) {
                (None, None) => "-",
                (Some(Token(token)), None) => token,
                (_, Some(path)) => path.to_str().unwrap(),
            };
            assert_eq!(
                format!("{} {token}", target.node()),
                expected,
                "{flags} {environment:?}"
            );
        }
    }

    #[test]
    fn the_token_and_certificates_of_a_context_are_for_its_own_node_only() {
        let with = |line: &str| parsed::<ConnectOptions>(&format!("--context prod {line}"));
        let own = resolved(&with("--node https://prod.example"), &[]);
        assert_eq!(own, resolved(&with(""), &[]));
        assert_eq!((own.token, own.ca), (token("prod-token"), Some("/prod.pem".into())));
        let other = "--node https://other.example";
        for (line, environment, expected, ca) in [
            ("", &[][..], None, None),
            ("", &[(TOKEN, "env"), (CA, "/env.pem")], token("env"), Some("/env.pem")),
            (
                "--token flag --ca /flag.pem",
                &[(TOKEN, "env")],
                token("flag"),
                Some("/flag.pem"),
            ),
        ] {
            let target = resolved(&with(&format!("{other} {line}")), environment);
            assert_eq!(target.node, node("https://other.example"));
            assert_eq!(target.token, expected, "{line}");
            assert_eq!(target.ca, ca.map(PathBuf::from), "{line}");
        }
    }

    #[test]
    fn the_default_is_the_node_on_this_host() {
        let folder = tempfile::tempdir().unwrap();
        let contexts = || Ok(Contexts::at(folder.path().to_owned()));
        let target = ConnectOptions::default().resolve(|_| None, &contexts).unwrap();
        assert_eq!(target, Context::default());
        assert_eq!(target.node().to_string(), "http://127.0.0.1:7480");
        let homeless = || Err(Failure::new("no home"));
        assert_eq!(
            ConnectOptions::default().resolve(|_| None, &homeless).unwrap(),
            Context::default()
        );
    }

    #[test]
    fn the_variable_takes_every_address_that_the_flag_takes() {
        for (text, expected) in [
            ("localhost", "http://localhost:7480"),
            ("127.0.0.2:7481", "http://127.0.0.2:7481"),
            ("[::1]:7481", "http://[::1]:7481"),
            ("db.example", "https://db.example:7480"),
            ("http://db.example:80", "http://db.example:80"),
            ("unix:/run/node", "unix:/run/node"),
        ] {
            let by_flag = resolved(&parsed(&format!("--node {text}")), &[]);
            assert_eq!(by_flag.node, node(expected));
            assert_eq!(resolved(&parsed(""), &[(NODE, text)]), by_flag);
        }
    }

    #[test]
    fn an_invalid_variable_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let contexts = || Ok(Contexts::at(folder.path().to_owned()));
        for name in [NODE, CONTEXT] {
            let environment = |asked: &str| (asked == name).then(|| "a/b c".to_owned());
            let Err(Failure::Usage(err)) = ConnectOptions::default().resolve(environment, &contexts) else {
                panic!("{name}")
            };
            assert!(format!("{err:#}").contains(name), "{err:#}");
        }
    }

    #[test]
    fn debug_output_has_no_token() {
        assert!(!format!("{:?}", token("s3cret")).contains("s3cret"));
    }
}
