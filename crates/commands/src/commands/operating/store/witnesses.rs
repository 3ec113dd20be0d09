//! The heads of stored feeds, as nodes have published them on `security`. They show whether files were changed or
//! deleted since.

use std::convert::Infallible;
use std::path::PathBuf;
use std::str::FromStr;

use bellwether_client::{AddressError, Beginning, Delivery, NodeAddress};
use bellwether_message::views::{FEED_HEADS, FeedHeads};
use bellwether_message::{Epoch, Instance, NodeId, Pattern, Timestamp};
use bellwether_store::Witness;

use super::{Stored, open};
use crate::connect::ConnectOptions;
use crate::failure::Failure;
use crate::runtime::block_on;

/// Where to read what other nodes have seen: the value of `--against`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Against {
    /// The data directory of a node.
    Folder(PathBuf),
    /// A running node, which reads them from the whole mesh.
    Node(NodeAddress),
}

/// The hash of a feed up to one message, as a node has seen it.
#[derive(Debug)]
pub(super) struct SeenHead {
    pub(super) instance: Instance,
    pub(super) node: NodeId,
    pub(super) epoch: Epoch,
    /// The node that has seen it.
    by: NodeId,
    pub(super) witness: Witness,
}

impl FromStr for Against {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        match text.contains("://") || text.starts_with("unix:") {
            true => text.parse().map(Self::Node),
            false => Ok(Self::Folder(text.into())),
        }
    }
}

impl Against {
    pub(super) fn read(&self, options: &ConnectOptions) -> Result<Vec<SeenHead>, Failure> {
        match self {
            Self::Folder(folder) => Ok(heads_in_files(&open(folder, Some(Instance::Security))?)),
            Self::Node(node) => block_on(heads_in_mesh(node.clone(), options.clone())),
        }
    }
}

impl SeenHead {
    /// Whether the node that has seen it has written the feed itself.
    pub(super) fn is_by_writer(&self) -> bool {
        self.by == self.node
    }
}

/// Reads the heads in the messages of `security` among these files.
pub(super) fn heads_in_files(all: &[Stored]) -> Vec<SeenHead> {
    let mut found = Vec::new();
    for stored in all.iter().filter(|stored| stored.instance == Instance::Security) {
        for feed in stored.log.feeds() {
            // Errors are reported when that feed is verified.
            let _ = stored.log.read_all(feed.epoch, |envelope| {
                if envelope.topic().starts_with(FEED_HEADS) {
                    found.extend(parse_heads(envelope.payload(), &stored.node, envelope.timestamp()));
                }
                Ok::<_, Infallible>(())
            });
        }
    }
    found
}

async fn heads_in_mesh(node: NodeAddress, mut options: ConnectOptions) -> Result<Vec<SeenHead>, Failure> {
    options.given.node = Some(node);
    let client = options.connect().await?;
    let pattern = Pattern::new(&format!("{FEED_HEADS}:+")).map_err(anyhow::Error::from)?;
    let subscribe = client.subscribe([(Instance::Security, pattern)]);
    let mut heads = subscribe.from(Beginning::Earliest).without_reconnect().open().await?;
    let mut found = Vec::new();
    while let Some(delivery) = heads.next().await {
        match delivery? {
            Delivery::Message(message) => {
                found.extend(parse_heads(
                    &message.payload,
                    &message.reporting_node,
                    message.timestamp,
                ));
            }
            Delivery::Live(_) => return Ok(found),
            _ => {}
        }
    }
    Err(Failure::new("the node has ended the replay of `security`"))
}

/// The heads in the message of a node. None if it has another form, as messages of later versions may.
fn parse_heads(payload: &[u8], by: &NodeId, at: Timestamp) -> impl Iterator<Item = SeenHead> + use<> {
    let FeedHeads { heads } = serde_json::from_slice(payload).unwrap_or_default();
    let by = by.clone();
    heads.into_iter().map(move |head| SeenHead {
        instance: head.instance,
        node: head.node,
        epoch: head.epoch,
        witness: Witness {
            seq: head.seq,
            hash: head.hash,
            by: format!("{by} at {at}"),
        },
        by: by.clone(),
    })
}
