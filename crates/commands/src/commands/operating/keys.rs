//! `bellwether keys`: manages the keys of a node, to replace the cluster secret without downtime.
//!
//! Each node has its own key file. To replace a secret, add the new one on every node, then promote it on every node,
//! then remove the old one on every node. Before promoting or removing a key, the command asks the running node which
//! keys the other members have; after each step it makes the node reload its file. After a theft, `replace` does all
//! steps at once, and asks no other member.

mod key_file;
mod key_lines;
mod new_secret;
mod node_keys;
mod running_node;

use std::io::{ErrorKind, IsTerminal};
use std::path::PathBuf;
use std::time::Duration;

use bellwether::Config;
use bellwether::config::SecretSource;
use bellwether_message::KeyId;
use clap::{Args, Subcommand};
use serde::Serialize;
use tokio::time::timeout;
use zeroize::Zeroizing;

use self::key_file::KeyFile;
use self::new_secret::new_secret;
use self::node_keys::NodeKeys;
use self::running_node::RunningNode;
use crate::connect::ConnectOptions;
use crate::failure::{Failure, print_stderr};
use crate::key_socket;
use crate::output::{self, Format, OutputOptions};
use crate::runtime::block_on;
use crate::settings::Settings;
use crate::table::{self, Columns};

const COLUMNS: Columns = Columns("KEY SIGNS LOADED LACKING SIGNERS TOKENS");
/// Longest wait of `replace` for the links of the node. A thief is still in meanwhile.
const LINKS_WITHIN: Duration = Duration::from_secs(2);
const NOT_LOADED: &str = "Repeat this as root, or restart the node, or send it SIGHUP. Until then, it trusts its former keys. If it \
    is stopped, name its data directory in BELLWETHER_DATA_DIR.";

/// Replace the cluster secret without downtime, node by node
#[derive(Debug, Args)]
pub(crate) struct Keys {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    node: ConnectOptions,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the key IDs in this node's key file, which members lack each key or sign with it, and its tokens in use
    List {
        #[command(flatten)]
        output: OutputOptions,
        #[command(flatten)]
        file: KeyFileOptions,
    },
    /// Append a secret from standard input to the key file: its key verifies, but does not sign
    Add {
        #[command(flatten)]
        reload: ReloadOption,
        #[command(flatten)]
        file: KeyFileOptions,
    },
    /// Make a key the signing key; refused while a member lacks it or is down
    Promote(ChangeOptions),
    /// Remove a key, so that its signatures are rejected; refused while a member or a token of this node's clients needs it
    Remove(ChangeOptions),
    /// After a theft: trust only the secret from standard input, at once. Cuts this node off from those with other secrets
    Replace(KeyFileOptions),
}

#[derive(Debug, Args)]
struct ChangeOptions {
    /// Key ID, as `bellwether keys list` shows it
    key: KeyId,
    /// Skip the check of the keys that the members have, and of the tokens in use
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    reload: ReloadOption,
    #[command(flatten)]
    file: KeyFileOptions,
}

#[derive(Debug, Clone, Copy, Args)]
struct ReloadOption {
    /// Change only the file; the running node keeps the keys it has loaded
    #[arg(long)]
    no_reload: bool,
}

/// Options that locate the key file, resolved in the same way as for `start`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Key file (flags override the environment)")]
struct KeyFileOptions {
    /// Configuration file of the node, read for its cluster name and `secret_file` [env: BELLWETHER_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Name of the cluster [default: bellwether]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Key file of the node, one secret per line; or set SECRET_KEY_BASE_FILE
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

/// A key of the file, and its state in the running node: `None` if the node could not be asked.
#[derive(Serialize)]
struct KeyJson {
    key: KeyId,
    signs: bool,
    loaded: Option<bool>,
    lacking: Option<Vec<String>>,
    signers: Option<Vec<String>>,
    tokens: Option<Vec<String>>,
}

/// A key file, and the nodes that use it.
struct Host {
    file: KeyFile,
    settings: Settings,
    /// The nodes that have a socket.
    sockets: Vec<String>,
    node: ConnectOptions,
    /// Whether options name a node, and whether it is on another host.
    is_named: bool,
    names_other: bool,
}

impl Keys {
    pub(crate) fn run(self) -> Result<(), Failure> {
        block_on(async {
            let host = self.host().await?;
            match &self.action {
                Action::List { output, .. } => list(&host, output.format).await,
                Action::Add { reload, .. } => {
                    let secret = secret_of_input("add")?;
                    let added = host.file.edit(|keys| keys.add(&secret))?;
                    host.print_and_reload(added, reload.no_reload).await.map(drop)
                }
                Action::Promote(options) => promote(&host, options).await,
                Action::Remove(options) => remove(&host, options).await,
                Action::Replace(_) => replace(&host).await,
            }
        })
    }

    async fn host(&self) -> Result<Host, Failure> {
        let options = match &self.action {
            Action::List { file, .. } | Action::Add { file, .. } | Action::Replace(file) => file,
            Action::Promote(options) | Action::Remove(options) => &options.file,
        };
        let (mut file, settings) = (options.locate()?, Settings::of_file(options.config.clone()));
        let mut node = self.node.clone().or_node_of(&settings);
        let is_other = matches!(self.node.node(), Ok(Some(address)) if !address.is_on_this_host());
        if is_other && !self.node.names_node() && matches!(self.action, Action::Replace(_)) {
            // The node of the selected context may have the new key already, which says nothing about this host.
            node.given.node = Some(settings.with_file_of_service().node_address().unwrap_or_default());
        }
        let sockets = key_socket::find(&file.path).await;
        // In a container, only the node's arguments may name its configuration.
        if let Some(name) = sockets.first().filter(|_| options.cluster.is_none())
            && let Ok(keys) = RunningNode::Socket(name.clone(), file.path.clone()).keys().await
        {
            file.cluster = keys.cluster.unwrap_or(file.cluster);
        }
        Ok(Host {
            file,
            settings: options.settings(),
            sockets,
            node,
            is_named: self.node.names_node(),
            names_other: is_other && self.node.names_node(),
        })
    }
}

fn secret_of_input(command: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
    if std::io::stdin().is_terminal() {
        let message =
            format!("pass the new secret on standard input, not as an argument: `bellwether keys {command} < FILE`");
        return Err(Failure::misuse(message));
    }
    new_secret(std::io::stdin().lock())
}

async fn list(host: &Host, format: Format) -> Result<(), Failure> {
    let ids = host.file.read()?.ids();
    // Several nodes may share the file, and options may name one of them.
    let named = async { RunningNode::Http(host.node.connect().await?).keys().await };
    let node_keys = if host.sockets.len() > 1 && host.is_named {
        named.await
    } else {
        async { host.nodes().await?[0].keys().await }.await
    };
    let node_keys = match node_keys {
        Ok(node_keys) => Some(node_keys),
        Err(Failure::Failed { error, .. }) => {
            print_stderr(format_args!("only what is in the file is shown: {error:#}"));
            None
        }
        Err(err) => return Err(err),
    };
    let keys = ids.into_iter().enumerate().map(|(nth, key)| KeyJson {
        key,
        signs: nth == 0,
        loaded: node_keys.as_ref().map(|node_keys| node_keys.has(key)),
        lacking: node_keys.as_ref().map(|node_keys| node_keys.lacking(key)),
        signers: node_keys.as_ref().map(|node_keys| node_keys.signers(key)),
        tokens: node_keys.as_ref().map(|node_keys| node_keys.tokens(key)),
    });
    table::print_rows(&keys.collect::<Vec<_>>(), COLUMNS, format)
}

async fn promote(host: &Host, options: &ChangeOptions) -> Result<(), Failure> {
    let (file, key) = (&host.file, options.key);
    // Check the file first, then ask the node.
    file.read()?.promote(key)?;
    for node in host.to_ask(options).await? {
        let node_keys = NodeKeys::fetch_settled(&node, None).await?;
        node_keys.check_loaded(key)?;
        node_keys.check_all_reported()?;
        let lacking = node_keys.lacking(key);
        if !lacking.is_empty() {
            return Err(Failure::new(format!(
                "{key} is not promoted: {} would refuse this node, since they lack this key",
                lacking.join(", ")
            ))
            .hint("Add the same secret there first with `bellwether keys add`, or override this with --force."));
        }
    }
    file.edit(|keys| keys.promote(key))?;
    host.print_and_reload(key, options.reload.no_reload).await.map(drop)
}

async fn remove(host: &Host, options: &ChangeOptions) -> Result<(), Failure> {
    let key = options.key;
    // An earlier attempt may have changed the file, and then failed.
    if host.file.read()?.ids().contains(&key) || !host.has_loaded(key).await? {
        remove_from_file(host, options).await?;
    }
    if host.print_and_reload(key, options.reload.no_reload).await? {
        print_stderr(format_args!("tokens signed with {key} are no longer valid"));
    }
    Ok(())
}

async fn remove_from_file(host: &Host, options: &ChangeOptions) -> Result<(), Failure> {
    let (mut remaining, key) = (host.file.read()?, options.key);
    remaining.remove(key)?;
    for node in host.to_ask(options).await? {
        let node_keys = NodeKeys::fetch_settled(&node, Some(key)).await?;
        node_keys.check_signs_with_another(key)?;
        if let Some(first) = remaining.ids().first() {
            node_keys.check_loaded(*first)?;
        }
        // First, since a member that is down makes operators use --force.
        node_keys.check_no_tokens(key)?;
        node_keys.check_all_reported()?;
        let signers = node_keys.signers(key);
        if !signers.is_empty() {
            return Err(Failure::new(format!(
                "{key} is not removed: {} would be refused, since they sign with this key",
                signers.join(", ")
            ))
            .hint("Promote another key there first with `bellwether keys promote`, or override this with --force."));
        }
    }
    host.file.edit(|keys| keys.remove(key))
}

async fn replace(host: &Host) -> Result<(), Failure> {
    let secret = secret_of_input("replace")?;
    let before = host.file.read()?.ids();
    let linked = timeout(LINKS_WITHIN, host.linked()).await.unwrap_or_default();
    let key = host.file.edit(|keys| keys.replace(&secret))?;
    let is_loaded = host.print_and_reload(key, false).await?;
    if is_loaded {
        let ended = match before == [key] {
            true => "",
            false => "; the links and tokens of other keys have ended",
        };
        print_stderr(format_args!("the node trusts only {key}{ended}"));
    }
    if before.contains(&key) {
        print_stderr(format_args!(
            "warning: the key file had {key} already, so whoever had that key stays in. If a thief may have it, repeat this with \
             the output of `bellwether secret new`"
        ));
    } else if !linked.is_empty() {
        print_stderr(format_args!(
            "this node was linked with {}. If one of them is to be shut out, its changes come along: check `bellwether silence \
             list` and `bellwether token blocked` after the last host is done",
            linked.join(", ")
        ));
    }
    Ok(())
}

impl KeyFileOptions {
    fn settings(&self) -> Settings {
        Settings::of_secret(self.config.clone(), self.cluster.clone(), self.file.clone())
    }

    /// Locates the key file that a node with these settings would use.
    fn locate(&self) -> Result<KeyFile, Failure> {
        let layer = self.settings().layer()?;
        let path = match &layer.secret {
            Some(SecretSource::File(path)) => bellwether_text::expand_home(path).map_err(Failure::usage)?,
            Some(SecretSource::Value(_)) => {
                let message = "the secret is in the variable SECRET_KEY_BASE, which this program cannot change: put it \
                             into a file, and name that in SECRET_KEY_BASE_FILE, `secret_file` or --file";
                return Err(Failure::misuse(message));
            }
            None => {
                let message =
                    "no key file is named: use --file, or SECRET_KEY_BASE_FILE or `secret_file` as for `start`";
                return Err(Failure::misuse(message));
            }
        };
        let cluster = Config::resolve(layer).map_err(Failure::usage)?.cluster;
        Ok(KeyFile { path, cluster })
    }
}

impl Host {
    /// The running nodes, at least one. A node that options name on another host comes first.
    async fn nodes(&self) -> Result<Vec<RunningNode>, Failure> {
        let mut nodes = Vec::new();
        if self.sockets.is_empty() || self.names_other {
            nodes.push(RunningNode::Http(self.node.connect().await?));
        }
        let local = |name: &String| RunningNode::Socket(name.clone(), self.file.path.clone());
        nodes.extend(self.sockets.iter().map(local));
        Ok(nodes)
    }

    /// The nodes to ask whether a change is safe.
    async fn to_ask(&self, options: &ChangeOptions) -> Result<Vec<RunningNode>, Failure> {
        if options.force {
            Ok(Vec::new())
        } else {
            self.nodes().await
        }
    }

    /// The members from which the running nodes have a link, as far as these nodes answer.
    async fn linked(&self) -> Vec<String> {
        let mut linked = Vec::new();
        for node in self.nodes().await.unwrap_or_default() {
            linked.extend(node.keys().await.iter().flat_map(NodeKeys::linked));
        }
        linked
    }

    /// Whether a running node has a key; false if none can be reached.
    async fn has_loaded(&self, key: KeyId) -> Result<bool, Failure> {
        for node in self.nodes().await.unwrap_or_default() {
            if node.keys().await?.has(key) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the data directory is unlocked. A default directory that no node has used says nothing: the node's arguments may
    /// name another.
    fn is_stopped(&self) -> bool {
        self.settings
            .resolve()
            .is_ok_and(|config| match bellwether::is_in_use(&config.data_directory()) {
                Ok(is_in_use) => !is_in_use,
                Err(err) => err.kind() == ErrorKind::NotFound && config.data_dir.is_some(),
            })
    }

    /// Called when the file has been changed: prints the key and makes the nodes reload the file. True if they have.
    async fn print_and_reload(&self, key: KeyId, no_reload: bool) -> Result<bool, Failure> {
        // A closed output must not keep the change from the node.
        let _ = output::print(key.to_string());
        if no_reload {
            return Ok(false);
        }
        let ids = self.file.read()?.ids();
        let reloaded = async {
            let nodes = self.nodes().await;
            if nodes.is_err() && !self.names_other && self.is_stopped() {
                print_stderr("the node is stopped, and will use the key file when it starts");
                return Ok(false);
            }
            for node in nodes.map_err(Failure::into_error)? {
                node.load(&ids).await?;
            }
            Ok(true)
        };
        reloaded.await.map_err(|err| match err {
            Failure::Failed { error, hint } => Failure::Failed {
                error: error.context("the key file is changed, but the running node has not reloaded it"),
                hint: hint.or_else(|| Some(NOT_LOADED.to_owned())),
            },
            err => err,
        })
    }
}
