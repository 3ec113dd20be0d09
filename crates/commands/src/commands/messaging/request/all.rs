//! `bellwether request --all`: expects one reply from each selected member.

use bellwether_client::bus::{FAILED_EVENT, RollCall, known_members};
use bellwether_client::{Client, Draft, Message, RequestError};
use bellwether_message::Hosts;
use bellwether_message::views::member_list::MemberList;
use bellwether_message::views::roster::ListedMember;
use futures_util::stream;
use tokio::time::Instant;

use super::{Request, write_payload};
use crate::failure::{Failure, print_stderr};
use crate::output::{Format, Output, printable};

/// The beginning of the versions whose nodes deliver every request.
const WITHHOLDS_NOTHING: &str = "0.9.";

impl Request {
    pub(super) async fn ask_all(&self, client: &Client, mut request: Draft) -> Result<(), Failure> {
        let hosts = self.tags.among(&self.hosts);
        let mut watch = client.watch_list::<MemberList>("/v1/watch/members").await?;
        let first = watch.next().await.map_err(anyhow::Error::new)?;
        let later = stream::unfold(watch, async |mut watch| Some((watch.next().await, watch)));
        let list = known_members(&hosts, first, later, self.timeout).await;
        let Some(mut call) = RollCall::new(&hosts, &list) else {
            return Err(Failure::new("no member is selected").hint("`bellwether members` lists them, with their tags."));
        };
        if let Some(terms) = call.terms(self.timeout) {
            let too_many = |err| Failure::usage(err).hint("They name the selected hosts: select many hosts by --tag.");
            terms.write(&mut request.headers).map_err(too_many)?;
            if hosts != Hosts::all() {
                watch_earlier_releases(client, &mut call).await?;
            }
            self.collect(client, &request, &mut call).await?;
        }
        for (host, why) in &call.unanswered {
            print_stderr(printable(&format!("{host}: {why}")));
        }
        for host in &call.unselected {
            print_stderr(format_args!("{host}: has answered, although it is not selected"));
        }
        if !call.unselected.is_empty() {
            let hint = "A node of 0.9.0 delivers every request: upgrade it.";
            return Err(Failure::new("the request has run on hosts that are not selected").hint(hint));
        }
        match call.unanswered.len() {
            0 if call.may_lack_hosts => Err(Failure::new(
                "this node is cut off or has not joined its mesh yet, and may not know all hosts",
            )),
            0 => Ok(()),
            failed => Err(Failure::new(format!(
                "{} of {} hosts have answered",
                call.expected - failed,
                call.expected
            ))),
        }
    }

    /// Sends the request, and prints each reply as it arrives.
    async fn collect(&self, client: &Client, request: &Draft, call: &mut RollCall) -> Result<(), Failure> {
        let mut inbox = client.inbox().await?;
        let asked = match inbox.ask(self.instance, request).await {
            Err(err @ RequestError::NoResponders) => {
                print_stderr(err);
                return Ok(());
            }
            asked => asked?,
        };
        let deadline = Instant::now() + self.timeout;
        let mut output = Output::stdout();
        while call.is_waiting() {
            let remaining = deadline.saturating_duration_since(Instant::now());
            let reply = match inbox.answer(&asked, remaining).await {
                Err(RequestError::TimedOut { .. }) => break,
                reply => reply?,
            };
            let failure = (reply.event == FAILED_EVENT).then(|| String::from_utf8_lossy(&reply.payload).into_owned());
            if call.on_reply(&reply.reporting_node, failure) {
                self.print_of_host(&mut output, &reply)?;
            }
        }
        Ok(())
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

/// An unselected host that runs the request may be slower than the selected ones, and would go unnoticed.
async fn watch_earlier_releases(client: &Client, call: &mut RollCall) -> Result<(), Failure> {
    let members: Vec<ListedMember> = client.get("/v1/members").await?;
    for ListedMember { member, .. } in members {
        if member.is_up() && member.version.starts_with(WITHHOLDS_NOTHING) {
            call.watch(&member.node);
        }
    }
    Ok(())
}
