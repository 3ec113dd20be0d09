//! `bellwether keys`: manages the keys of a node, to replace the cluster secret without downtime.
//!
//! Each node has its own key file. To replace a secret, add the new one on every node, then promote it on every node,
//! then remove the old one on every node. Before promoting or removing a key, the command asks the running node which
//! keys the other members have; after each step it makes the node reload its file.

mod key_file;
mod key_lines;
mod new_secret;
mod node_keys;

use std::io::IsTerminal;
use std::path::PathBuf;

use anyhow::anyhow;
use bellwether::Config;
use bellwether::config::SecretSource;
use bellwether_message::KeyId;
use clap::{Args, Subcommand};
use serde::Serialize;

use self::key_file::KeyFile;
use self::new_secret::new_secret;
use self::node_keys::NodeKeys;
use crate::connect::ConnectOptions;
use crate::failure::{Failure, print_stderr};
use crate::output::{self, Format, OutputOptions};
use crate::runtime::block_on;
use crate::settings::Settings;
use crate::table::{self, Columns};

const COLUMNS: Columns = Columns("KEY SIGNS LOADED LACKING SIGNERS TOKENS");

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

impl Keys {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let file = match &self.action {
            Action::List { file, .. } | Action::Add { file, .. } => file,
            Action::Promote(options) | Action::Remove(options) => &options.file,
        };
        let node = &self.node.or_node_of(&Settings::of_file(file.config.clone()));
        match self.action {
            Action::List { output, file } => block_on(list(&file.locate()?, node, output.format)),
            Action::Add { reload, file } => {
                let file = file.locate()?;
                if std::io::stdin().is_terminal() {
                    let message =
                        "pass the new secret on standard input, not as an argument: `bellwether keys add < FILE`";
                    return Err(Failure::Usage(anyhow!(message)));
                }
                let secret = new_secret(std::io::stdin().lock())?;
                let added = file.edit(|keys| keys.add(&secret))?;
                block_on(file.print_and_reload(added, node, reload))
            }
            Action::Promote(options) => block_on(promote(&options.file.locate()?, node, &options)),
            Action::Remove(options) => block_on(remove(&options.file.locate()?, node, &options)),
        }
    }
}

async fn list(file: &KeyFile, node: &ConnectOptions, format: Format) -> Result<(), Failure> {
    let ids = file.read()?.ids();
    let node_keys = match node.connect().await {
        Ok(client) => NodeKeys::fetch(&client).await,
        Err(err) => Err(err),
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

async fn promote(file: &KeyFile, node: &ConnectOptions, options: &ChangeOptions) -> Result<(), Failure> {
    let key = options.key;
    // Check the file first, then ask the node.
    file.read()?.promote(key)?;
    if !options.force {
        let client = node.connect().await?;
        let node_keys = NodeKeys::fetch_settled(&client, None).await?;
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
    file.print_and_reload(key, node, options.reload).await
}

async fn remove(file: &KeyFile, node: &ConnectOptions, options: &ChangeOptions) -> Result<(), Failure> {
    let key = options.key;
    let mut remaining = file.read()?;
    if !remaining.ids().contains(&key) && is_loaded(node, key).await? {
        // An earlier attempt has changed the file, and then failed.
        return file.print_and_reload(key, node, options.reload).await;
    }
    remaining.remove(key)?;
    if !options.force {
        let client = node.connect().await?;
        let node_keys = NodeKeys::fetch_settled(&client, Some(key)).await?;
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
    file.edit(|keys| keys.remove(key))?;
    print_stderr(format_args!("tokens signed with {key} are no longer valid"));
    file.print_and_reload(key, node, options.reload).await
}

/// Whether the running node has a key; false if it cannot be reached.
async fn is_loaded(node: &ConnectOptions, key: KeyId) -> Result<bool, Failure> {
    match node.connect().await {
        Ok(client) => Ok(NodeKeys::fetch(&client).await?.has(key)),
        Err(_) => Ok(false),
    }
}

impl KeyFileOptions {
    /// Locates the key file that a node with these settings would use.
    fn locate(&self) -> Result<KeyFile, Failure> {
        let settings = Settings::of_secret(self.config.clone(), self.cluster.clone(), self.file.clone());
        let layer = settings.layer()?;
        let path = match &layer.secret {
            Some(SecretSource::File(path)) => bellwether_text::expand_home(path).map_err(Failure::usage)?,
            Some(SecretSource::Value(_)) => {
                let message = "the secret is in the variable SECRET_KEY_BASE, which this program cannot change: put it \
                             into a file, and name that in SECRET_KEY_BASE_FILE, `secret_file` or --file";
                return Err(Failure::Usage(anyhow!(message)));
            }
            None => {
                let message =
                    "no key file is named: use --file, or SECRET_KEY_BASE_FILE or `secret_file` as for `start`";
                return Err(Failure::Usage(anyhow!(message)));
            }
        };
        let cluster = Config::resolve(layer).map_err(Failure::usage)?.cluster;
        Ok(KeyFile { path, cluster })
    }
}

impl KeyFile {
    /// Called when the file has been changed: prints the key and makes the node reload the file.
    async fn print_and_reload(&self, key: KeyId, node: &ConnectOptions, reload: ReloadOption) -> Result<(), Failure> {
        output::print(key.to_string())?;
        if reload.no_reload {
            return Ok(());
        }
        let ids = self.read()?.ids();
        let reloaded = async {
            let client = node.connect().await?;
            node_keys::reload(&client).await?;
            node_keys::check_reloaded(&client, &ids).await
        };
        reloaded.await.map_err(|err| match err {
            Failure::Failed { error, hint } => Failure::Failed {
                error: error.context("the key file is changed, but the running node has not reloaded it"),
                hint,
            },
            err => err,
        })
    }
}
