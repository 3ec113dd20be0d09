//! `bellwether request --all`: expects one reply from each selected member.

use std::collections::BTreeMap;

use bellwether_client::bus::FAILED_EVENT;
use bellwether_client::{Client, Draft, Message, RequestError};
use bellwether_message::views::member_list::MemberList;
use tokio::time::Instant;

use super::{Request, write_payload};
use crate::failure::{Failure, print_stderr};
use crate::output::{Format, Output, printable};

/// A host that has not replied, or whose command has failed.
struct Missing {
    why: String,
    is_awaited: bool,
}

impl Request {
    pub(super) async fn ask_all(&self, client: &Client, request: Draft) -> Result<(), Failure> {
        let list = self.tags.watch_members(client, &self.hosts).await?.next().await;
        let list = list.map_err(anyhow::Error::new)?;
        let mut missing = self.expected(&list);
        let (expected, mut replied) = (missing.len(), Vec::new());
        if expected == 0 {
            return Err(Failure::new("no member is selected").hint("`bellwether members` lists them, with their tags."));
        }
        let mut inbox = client.inbox().await?;
        let asked = inbox.ask(self.instance, &request).await;
        let (deadline, mut output) = (Instant::now() + self.timeout, Output::stdout());
        match asked {
            Err(err @ RequestError::NoResponders) => print_stderr(err),
            Err(err) => return Err(err.into()),
            Ok(asked) => {
                while missing.values().any(|host| host.is_awaited) {
                    let remaining = deadline.saturating_duration_since(Instant::now());
                    let reply = match inbox.answer(&asked, remaining).await {
                        Err(RequestError::TimedOut { .. }) => break,
                        reply => reply?,
                    };
                    let host = reply.reporting_node.as_str();
                    if replied.contains(&reply.reporting_node) || missing.remove(host).is_none() {
                        continue;
                    }
                    replied.push(reply.reporting_node.clone());
                    if reply.event == FAILED_EVENT {
                        let (why, is_awaited) = (String::from_utf8_lossy(&reply.payload).into_owned(), false);
                        missing.insert(host.to_owned(), Missing { why, is_awaited });
                    }
                    self.print_of_host(&mut output, &reply)?;
                }
            }
        }
        for (host, Missing { why, .. }) in &missing {
            print_stderr(printable(&format!("{host}: {why}")));
        }
        match missing.len() {
            0 if list.cut_off && self.hosts.is_empty() => Err(Failure::new(
                "this node is cut off or has not joined its mesh yet, and may not know all hosts",
            )),
            0 => Ok(()),
            failed => Err(Failure::new(format!(
                "{} of {expected} hosts have answered",
                expected - failed
            ))),
        }
    }

    /// The hosts that should reply, by name. Nobody expects an ephemeral member back, unless it is named.
    fn expected(&self, list: &MemberList) -> BTreeMap<String, Missing> {
        let missing = |why: String, is_awaited| Missing { why, is_awaited };
        let named = self.hosts.iter().map(|host| host.trim().to_owned());
        let unknown = match self.tags.parameter() {
            Some(_) => "not a member with these tags",
            None => "not a member",
        };
        let mut expected = BTreeMap::from_iter(named.map(|host| (host, missing(unknown.to_owned(), false))));
        for member in &list.members {
            if !member.ephemeral || !self.hosts.is_empty() || self.tags.parameter().is_some() && member.runs() {
                let why = match member.runs() {
                    true => "no reply".to_owned(),
                    false => member.state.to_string(),
                };
                expected.insert(member.node.to_string(), missing(why, member.runs()));
            }
        }
        expected
    }

    fn print_of_host(&self, output: &mut Output, reply: &Message) -> Result<(), Failure> {
        match self.node.format() {
            Format::Json => output.line(reply.as_json())?,
            Format::Text if reply.event == FAILED_EVENT => {}
            Format::Text => {
                let payload = reply.payload.strip_suffix(b"\n").unwrap_or(&reply.payload);
                for line in payload.split(|byte| *byte == b'\n') {
                    write_payload(
                        output,
                        &[reply.reporting_node.as_str().as_bytes(), b": ", line].concat(),
                    )?;
                }
            }
        }
        output.flush()
    }
}
