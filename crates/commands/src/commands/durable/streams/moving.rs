//! `bellwether streams move`: gives one stream another home, or all streams of a node.

use std::collections::BTreeMap;

use bellwether::streams::StreamName;
use bellwether_message::NodeId;
use bellwether_message::views::roster::{ListedMember, Liveness};
use bellwether_message::views::stream::ListedStream;
use clap::Args;
use serde_json::Value;

use super::{MOVED_WITHIN, PATH, path_of, print_stream};
use crate::ask::{Answer, Method, NodeOptions};
use crate::failure::{Failure, print_stderr};
use crate::output::{self, Format, printable};

#[derive(Debug, Args)]
#[command(override_usage = "bellwether streams move [OPTIONS] <STREAM> <NODE>
       bellwether streams move [OPTIONS] --from <NODE> [--to <NODE>]")]
pub(super) struct Move {
    /// Name of the stream
    #[arg(required = true, conflicts_with = "from")]
    stream: Option<StreamName>,
    /// Node that is to keep it
    #[arg(required = true, conflicts_with = "from", id = "next", value_name = "NODE")]
    node: Option<NodeId>,
    /// Move all streams, buckets and processes whose home is this node
    #[arg(long, value_name = "NODE")]
    from: Option<NodeId>,
    /// With `--from`: the node that is to keep them [default: for each, a node with a copy, or else one of the same zone]
    #[arg(long, value_name = "NODE", requires = "from", conflicts_with = "stream")]
    to: Option<NodeId>,
    /// Its home is lost for good: continue from the copies. First make sure that the old home is switched off
    #[arg(long)]
    lost: bool,
    /// Go on from the copy on NODE even if it is the last one. Messages that were answered may be missing in it
    #[arg(long, requires = "lost")]
    accept_loss: bool,
}

impl Move {
    pub(super) fn run(&self, node: &NodeOptions) -> Result<(), Failure> {
        match (&self.from, &self.stream, &self.node) {
            (Some(from), ..) => self.move_all(node, from.as_str()),
            (None, Some(stream), Some(to)) => print_stream(&self.move_one(node, stream.as_str(), to.as_str())?),
            _ => Err(Failure::misuse("name a stream and a node, or add `--from NODE`")),
        }
    }

    fn move_one(&self, node: &NodeOptions, stream: &str, to: &str) -> Result<Answer, Failure> {
        let mut query = path_of(stream).segment("move").query();
        query.add("to", to);
        query.add_given("lost", self.lost.then_some("true"));
        query.add_given("accept_loss", self.accept_loss.then_some("true"));
        node.post_with_timeout(&query, MOVED_WITHIN)
    }

    /// Goes on after a stream that cannot be moved, and fails at the end.
    fn move_all(&self, node: &NodeOptions, from: &str) -> Result<(), Failure> {
        if self.to.as_ref().is_some_and(|to| to.as_str() == from) {
            return Err(Failure::misuse("`--to` must name another node than `--from`"));
        }
        let mut streams: Vec<ListedStream> = node.ask(Method::Get, PATH, "")?.parse()?;
        let members: Vec<ListedMember> = node.ask(Method::Get, "/v1/members", "")?.parse()?;
        let mut homes: BTreeMap<String, usize> = BTreeMap::new();
        for stream in &streams {
            *homes.entry(stream.home.clone()).or_default() += 1;
        }
        let is_known = members.iter().any(|row| row.member.node.as_str() == from)
            || streams
                .iter()
                .any(|stream| stream.holders.iter().any(|holder| holder == from));
        streams.retain(|stream| stream.home == from);
        if streams.is_empty() && !is_known {
            let words = format!("`{from}` is no member of the mesh, and keeps no stream");
            return Err(Failure::new(words).hint("`bellwether streams` shows the home of each stream"));
        }
        let is_running = members
            .iter()
            .any(|row| row.member.node.as_str() == from && row.member.liveness() != Liveness::Down);
        if !streams.is_empty() && !is_running && !self.lost {
            let hint = "start it; if it is lost for good, make sure that it is off, and add `--lost`";
            return Err(Failure::new(format!("`{from}` is not running")).hint(hint));
        }
        let (mut moved, is_text) = (Vec::<Value>::new(), node.format() == Format::Text);
        for stream in &streams {
            let (kind, name) = stream.known_as();
            match self.move_to_any(node, stream, &self.successors(stream, &members, &homes)) {
                Ok((to, answer)) => {
                    if is_text {
                        output::print(printable(&format!("moved the {kind} {name} to {to}")).to_string())?;
                    }
                    *homes.entry(to).or_default() += 1;
                    moved.push(answer.parse()?);
                }
                Err(err) => print_stderr(printable(&format!(
                    "cannot move the {kind} {name}: {:#}",
                    err.into_error()
                ))),
            }
        }
        match is_text {
            true if streams.is_empty() => output::print(format!("{from} is the home of no stream"))?,
            true => {}
            false => output::print_json(&moved)?,
        }
        match streams.len() - moved.len() {
            0 => Ok(()),
            left => Err(
                Failure::new(format!("{left} of {} streams are still at {from}", streams.len()))
                    .hint("remove the causes above, and run the command again"),
            ),
        }
    }

    /// Returns the node that has taken the stream; otherwise why the first one has not.
    fn move_to_any(
        &self,
        node: &NodeOptions,
        stream: &ListedStream,
        nodes: &[&str],
    ) -> Result<(String, Answer), Failure> {
        let mut failure = None;
        for to in nodes {
            match self.move_one(node, &stream.stream, to) {
                Ok(answer) => return Ok(((*to).to_owned(), answer)),
                Err(err) => failure = failure.or(Some(err)),
            }
        }
        Err(failure.unwrap_or_else(|| match self.lost {
            true => Failure::new("no running node has a copy of it"),
            false => Failure::new("no other node of its zone is running: name one with `--to`"),
        }))
    }

    /// The nodes to try for a stream: those with a copy, or else one other. Nodes that are the home of fewer come first.
    fn successors<'a>(
        &'a self,
        stream: &ListedStream,
        members: &'a [ListedMember],
        homes: &BTreeMap<String, usize>,
    ) -> Vec<&'a str> {
        if let Some(to) = &self.to {
            return vec![to.as_str()];
        }
        let home = members.iter().find(|row| row.member.node.as_str() == stream.home);
        let others = members
            .iter()
            .filter(|row| row.member.node.as_str() != stream.home && row.member.liveness() != Liveness::Down);
        let mut others: Vec<&ListedMember> = others.collect();
        others.sort_by_key(|row| homes.get(row.member.node.as_str()));
        let has_copy = |row: &&ListedMember| stream.holders.contains(&row.member.node.to_string());
        if self.lost || others.iter().any(has_copy) {
            others.retain(has_copy);
        } else {
            others.retain(|member| home.is_some_and(|home| home.zone == member.zone));
            others.truncate(1);
        }
        others.into_iter().map(|row| row.member.node.as_str()).collect()
    }
}
