//! Bursts on a topic that no stream or work group needs. Each turns over the small backlog of `events` at its node.
//!
//! The other workloads check that this costs them nothing.

use anyhow::{Result, bail};
use bellwether::{Draft, Instance, Node, PublishError, Topic};

use super::sent::EVENT;
use super::{Boxed, Client, Workload};
use crate::record::Record;

const TOPIC: &str = "clicks:new";
/// Number of the messages in a burst.
const BURST: usize = 40;

#[derive(Debug)]
pub(super) struct OtherTopics;

impl Workload for OtherTopics {
    fn set_up<'a>(&'a self, _home: &'a Node) -> Boxed<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    fn act<'a>(&'a self, client: &'a mut Client) -> Boxed<'a, Result<()>> {
        Box::pin(async move {
            let draft = Draft::new(Topic::new(TOPIC).expect("a valid topic"), EVENT);
            for _ in 0..BURST {
                match client.node.publish(Instance::Events, &draft) {
                    Ok(_) => {}
                    // The node stops.
                    Err(PublishError::Closed) => return Ok(()),
                    Err(err) => bail!("a message that nobody needs is refused: {err}"),
                }
            }
            let mut instances = client.node.instances().into_iter();
            if instances.any(|info| info.instance == Instance::Events && info.backlog_messages < BURST) {
                client.record.reached("backlog turned over by another topic");
            }
            Ok(())
        })
    }

    fn check<'a>(&'a self, _node: &'a Node, _record: &'a Record) -> Boxed<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }
}
