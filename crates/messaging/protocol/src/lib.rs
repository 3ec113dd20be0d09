//! The protocol between linked nodes, as rules without sockets, tasks or clocks.
//!
//! A link is one-way: its dialer publishes, its acceptor receives. On the urgent lane the dialer opens a control stream
//! and sends [`control::Hello`]. The acceptor answers with a welcome and its interest, and then sends changes of the
//! interest. Data travels on one unidirectional stream per instance, on the lane of that instance.
//!
//! Two rules make delivery exact. *Everything about a feed travels in the feed*: gaps, skips, ends, and the seq from
//! which a pattern is live ([`mark::Mark`]) are part of the data stream, in order with the messages. *The receiver
//! keeps the state*: after a cut, the acceptor's welcome names the next seq of each feed and the seq from which each
//! pattern was live, so the dialer needs no memory of earlier links.
//!
//! This is a crate of its own so that it cannot use sockets or clocks, and so that a simulation can run these very
//! rules without a network. The mesh is built on it; beside that, the node replays its own feeds with it.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

pub mod acks;
pub mod address;
pub mod backoff;
pub mod carrying;
pub mod catch_up;
pub mod conflict;
pub mod control;
pub mod copies;
pub mod feature;
pub mod feed_reader;
pub mod floods;
pub mod frame;
pub mod frame_buffer;
pub mod gossip_bounds;
pub mod gossip_changes;
pub mod history;
pub mod incoming_feed;
pub mod interest;
pub mod known_members;
pub mod lane;
pub mod life;
pub mod link_problem;
pub mod mark;
pub mod member;
pub mod outgoing_feed;
pub mod own_address;
pub mod placement;
pub mod replay;
pub mod roster;
pub mod seed;
pub mod source_ports;
pub mod too_old;
pub mod upstream;
pub mod window;
pub mod zone_stream;
pub mod zones;

#[cfg(test)]
mod race;
#[cfg(test)]
mod testing;
