//! Data streams as the acceptor receives them, and its acknowledgements.

use bellwether_message::{Source, StreamHeader};
use bellwether_protocol::control::FromAcceptor;
use bellwether_protocol::feed_reader::FeedReader;
use bellwether_protocol::frame::STREAM_DATA;
use bytes::{Buf, Bytes};

use super::Inbound;
use crate::close::Close;
use crate::network::{ConnId, Side};
use crate::process::{CLUSTER, ProcessId};
use crate::time::{MS, duration};
use crate::world::{Step, World};

/// Time for which acknowledgements are collected before they are sent.
const ACK_DELAY: u64 = 20 * MS;

impl World {
    /// Handles data that arrives on a data stream.
    pub(crate) fn on_data(&mut self, id: ConnId, pipe: usize, bytes: Bytes) {
        let conn = &mut self.conns[id.0];
        let number = conn.number;
        let process = conn.end(Side::Acceptor).process;
        let Inbound::Serving(serving) = &conn.inbound else {
            return;
        };
        let upstream = serving.upstream.clone();
        let mut bytes = bytes;
        if conn.pipes[pipe].reader.is_none() {
            let partial = &mut conn.pipes[pipe].partial;
            partial.extend_from_slice(&bytes);
            let Some((header, start)) = take_preface(partial) else {
                return;
            };
            bytes = partial.split().freeze();
            if !upstream.is_current(number) {
                return self.end_inbound(id, Close::Replaced);
            }
            let Some(header) = StreamHeader::decode(&header) else {
                return self.on_protocol_error(id, Side::Acceptor, "an invalid stream header");
            };
            let began = {
                let mut feed = upstream.feed(header.instance);
                let keys = (CLUSTER, &self.keys[0]);
                FeedReader::begin(&header, start, keys, (&upstream.source, upstream.slot), &mut feed)
            };
            match began {
                Ok(reader) => self.conns[id.0].pipes[pipe].reader = Some(reader),
                Err(err) => return self.on_protocol_error(id, Side::Acceptor, &format!("{err} (start {start})")),
            }
        }
        if bytes.is_empty() {
            return;
        }
        if !upstream.is_current(number) {
            return self.end_inbound(id, Close::Replaced);
        }
        let Some(reader) = &mut self.conns[id.0].pipes[pipe].reader else {
            return;
        };
        let instance = reader.instance();
        let taken = {
            let mut feed = upstream.feed(instance);
            reader.take([bytes], &mut feed, &self.processes[process].broker)
        };
        self.ack_soon(process, &upstream.source);
        self.wake_readers(process, instance);
        match taken {
            Ok(true) => {
                self.begin_catch_ups(process);
                self.check_confirmations(process);
            }
            Ok(false) => {}
            Err(err) => self.on_protocol_error(id, Side::Acceptor, &err.to_string()),
        }
    }

    /// Handles the end of a data stream.
    pub(crate) fn on_stream_end(&mut self, id: ConnId, pipe: usize) {
        let stream = &self.conns[id.0].pipes[pipe];
        if stream.is_finished && stream.reader.as_ref().is_none_or(FeedReader::is_inside_frame) {
            self.on_protocol_error(id, Side::Acceptor, "a stream that ends inside a frame");
        }
    }

    fn ack_soon(&mut self, process: ProcessId, source: &Source) {
        let conns = &mut self.conns;
        let due = self.processes[process]
            .sessions
            .iter()
            .filter(|(of, _)| of == source)
            .find_map(|(_, id)| match &mut conns[id.0].inbound {
                Inbound::Serving(serving) if serving.announcer.is_some() => {
                    (!std::mem::replace(&mut serving.ack_is_due, true)).then_some(*id)
                }
                _ => None,
            });
        if let Some(id) = due {
            self.after(ACK_DELAY, Step::Ack(id));
        }
    }

    pub(crate) fn on_ack(&mut self, id: ConnId) {
        let conn = &mut self.conns[id.0];
        let own = &self.processes[conn.end(Side::Acceptor).process];
        let Inbound::Serving(serving) = &mut conn.inbound else {
            return;
        };
        serving.ack_is_due = false;
        let acks = serving.acks.due(
            &own.broker,
            &serving.upstream,
            own.upstreams.count(),
            duration(self.now),
        );
        if !acks.is_empty() {
            self.answer(id, &FromAcceptor::Ack(acks));
        }
    }
}

/// Takes the beginning of a data stream, if it is complete: the header and the first seq.
fn take_preface(partial: &mut bytes::BytesMut) -> Option<(Bytes, u64)> {
    let (kind, len) = (*partial.first()?, partial.get(1..3)?);
    let len = usize::from(u16::from_le_bytes([len[0], len[1]]));
    if kind != STREAM_DATA || partial.len() < 3 + len + 8 {
        return None;
    }
    partial.advance(3);
    let header = partial.split_to(len).freeze();
    let start = partial.get_u64_le();
    Some((header, start))
}
