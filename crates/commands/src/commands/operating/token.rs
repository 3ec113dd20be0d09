//! `bellwether token`: creates, inspects and revokes access tokens, and blocks their names.

mod block;
mod link;
mod revoke;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow};
use bellwether::config::TeamUrl;
use bellwether_access::{Claims, Grant, MAX_TOKEN_AGE, MAX_TOKEN_BYTES, Permission, Role, TokenId};
use bellwether_message::Timestamp;
use bellwether_text::value::unquote;
use bellwether_text::{decode, read_from};
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;

use self::block::Named;
use self::revoke::Revoke;
use crate::ask::NodeOptions;
use crate::commands::operating::secret::random_bytes;
use crate::commands::operating::start::token_keys;
use crate::connect::ConnectOptions;
use crate::duration;
use crate::failure::{Failure, print_warnings};
use crate::output;
use crate::settings::Settings;

/// Create, inspect, revoke or block access tokens for clients
#[derive(Debug, Args)]
pub(crate) struct Token {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    New(Box<New>),
    Show(Show),
    Revoke(Revoke),
    /// Block all tokens with a name on every node (exit code 1 if a node is absent)
    Block(Named),
    /// Lift the block of a name; its tokens work again
    Unblock(Named),
    /// List the blocked names
    Blocked {
        #[command(flatten)]
        node: NodeOptions,
    },
}

impl Token {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::New(new) => new.run(),
            Action::Show(show) => show.run(),
            Action::Revoke(revoke) => revoke.run(),
            Action::Block(named) => named.block(),
            Action::Unblock(named) => named.unblock(),
            Action::Blocked { node } => block::list(&node),
        }
    }
}

/// Create a token and print only that; needs the cluster secret
#[derive(Debug, Args)]
struct New {
    /// Name of the principal that holds the token, for logs, limits and permissions in the nodes' configuration
    #[arg(long)]
    name: String,
    /// Rights for a person; further options add to them
    #[arg(long, ignore_case = true)]
    role: Option<RoleName>,
    /// Print a link that signs in to the dashboard at this URL, and on standard error the links for the other hosts
    /// [default: `team_url` of the configuration]
    #[arg(long, value_name = "URL")]
    link: Option<Option<TeamUrl>>,
    /// Topics that the holder may publish to, such as `metrics:*`; repeatable
    #[arg(long, value_name = "INSTANCE:PATTERN")]
    allow_publish: Vec<Permission>,
    /// Topics that the holder may receive, such as `alerts:*`; repeatable
    #[arg(long, value_name = "INSTANCE:PATTERN")]
    allow_subscribe: Vec<Permission>,
    /// Topics that the holder may not publish to, even if another permission allows it; repeatable
    #[arg(long, value_name = "INSTANCE:PATTERN")]
    deny_publish: Vec<Permission>,
    /// Topics that the holder may not receive, even if another permission allows it; repeatable
    #[arg(long, value_name = "INSTANCE:PATTERN")]
    deny_subscribe: Vec<Permission>,
    /// Allow the holder to view members, instances, subscribers, alerts and metrics
    #[arg(long)]
    look: bool,
    /// Allow the holder to operate nodes: reload, drain, thresholds, integration, circuit breakers
    #[arg(long)]
    administer: bool,
    /// Allow the holder to change endpoints, which send messages to systems outside the mesh
    #[arg(long)]
    administer_endpoints: bool,
    /// Lifetime of the token, at most `365d`
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = lifetime)]
    expires: Duration,
    #[command(flatten)]
    node: ConnectOptions,
    #[command(flatten)]
    secret: SecretOptions,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum RoleName {
    /// Reads health, lifecycle, alerts, logs and metrics
    Viewer,
    /// Also acknowledges and silences alerts
    Operator,
    /// Also reads and publishes messages, and changes nodes and endpoints
    Admin,
}

impl RoleName {
    fn grant(self) -> Grant {
        match self {
            Self::Viewer => Role::Viewer.grant(),
            Self::Operator => Role::Operator.grant(),
            Self::Admin => Role::Admin.grant(),
        }
    }
}

/// Options that locate the cluster secret, resolved in the same way as for `start`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Cluster secret (flags override the environment)")]
struct SecretOptions {
    /// Configuration file of a node, read for its cluster name and secret [env: BELLWETHER_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Name of the cluster [default: bellwether]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// File with the cluster secret, one per line; or set SECRET_KEY_BASE or SECRET_KEY_BASE_FILE
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

impl SecretOptions {
    fn settings(&self) -> Settings {
        Settings::of_secret(self.config.clone(), self.cluster.clone(), self.secret_file.clone())
    }
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let whole =
        |lifetime: &Duration| lifetime.as_secs() > 0 && lifetime.subsec_millis() == 0 && *lifetime <= MAX_TOKEN_AGE;
    duration::parse(text).ok().filter(whole).ok_or_else(|| {
        format!("a token lasts for whole seconds, up to a year: write `30d`, `12h` or `365d`, not `{text}`")
    })
}

impl New {
    fn run(self) -> Result<(), Failure> {
        let settings = self.secret.settings();
        let config = settings.resolve()?;
        let keys = token_keys(&config)?.ok_or_else(no_secret)?;
        let grant = Grant {
            allow_publish: self.allow_publish,
            allow_subscribe: self.allow_subscribe,
            deny_publish: self.deny_publish,
            deny_subscribe: self.deny_subscribe,
            look: self.look,
            administer: self.administer,
            administer_endpoints: self.administer_endpoints,
        };
        let allowed = grant.allow_publish.iter().chain(&grant.allow_subscribe);
        print_warnings(allowed.filter_map(|permission| permission.pattern().wildcard_warning()));
        let grant = self.role.map(RoleName::grant).unwrap_or_default().with(&grant);
        if self.link.is_some() {
            print_warnings(link::warning(&self.name, &grant));
        }
        let id = TokenId::new(random_bytes()?);
        let claims = Claims::new(id, &self.name, grant, Timestamp::now(), self.expires);
        let token = keys.sign(claims.map_err(Failure::usage)?).map_err(Failure::usage)?;
        match self.link {
            Some(url) => link::print(&token, url.or(config.team_url), &self.node.or_node_of(&settings)),
            None => output::print(token),
        }
    }
}

fn no_secret() -> Failure {
    Failure::usage(anyhow!(
        "tokens are signed with the cluster secret, but there is none; set SECRET_KEY_BASE, or name its file with \
         SECRET_KEY_BASE_FILE, --secret-file or `secret_file`"
    ))
}

/// Print the contents of a token as JSON and verify it with the cluster secret (exit code 1 if it is not valid)
#[derive(Debug, Args)]
struct Show {
    /// Token or sign-in link, or `-` to read it from standard input
    #[arg(value_name = "TOKEN", allow_hyphen_values = true)]
    given: String,
    #[command(flatten)]
    secret: SecretOptions,
}

/// The contents of a token, and whether it is valid. Only the nodes know whether it was revoked, since they have the
/// list.
#[derive(Serialize)]
struct TokenJson {
    #[serde(flatten)]
    claims: Claims,
    /// Whether the token was signed with the cluster secret; null without a secret.
    verified: Option<bool>,
    expired: bool,
}

impl Show {
    fn run(self) -> Result<(), Failure> {
        let keys = token_keys(&self.secret.settings().resolve()?)?;
        let token = read_token_arg(&self.given)?;
        let claims = Claims::read_unverified(&token).map_err(|err| Failure::new(err.to_string()))?;
        let shown = TokenJson {
            verified: keys.map(|keys| keys.verify(&token).is_ok()),
            expired: claims.is_expired(Timestamp::now()),
            claims,
        };
        let text = serde_json::to_string_pretty(&shown).context("the token cannot be shown")?;
        output::print(text)?;
        match (shown.verified, shown.expired) {
            (None, _) => Err(
                Failure::new("the token cannot be verified, since there is no cluster secret")
                    .hint("Set SECRET_KEY_BASE, or name its file with --secret-file."),
            ),
            (Some(false), _) => Err(Failure::new(
                "the token was not signed with the secret of this cluster, or was changed",
            )),
            (_, true) => Err(Failure::new("the token has expired")),
            _ => Ok(()),
        }
    }
}

/// Returns the token from the command line or, for `-`, reads it from standard input, where process lists do not show
/// it. A sign-in link stands for its token.
fn read_token_arg(token: &str) -> Result<String, Failure> {
    if token != "-" {
        return Ok(link::token_in(unquote(token)).to_owned());
    }
    let context = "cannot read the token from standard input";
    // UTF-16 takes twice the size.
    let bytes = read_from(std::io::stdin().lock(), 4 * MAX_TOKEN_BYTES).context(context)?;
    Ok(link::token_in(unquote(&decode(&bytes).context(context)?)).to_owned())
}
