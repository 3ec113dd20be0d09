//! The part of the JetStream API that consumers use, on top of work groups.
//!
//! Clients create streams [with a home](home). Two other kinds of [stream] are views: the instances, and what clients of
//! earlier versions have created. There each node numbers its own messages, so the stream has no numbering: see
//! [`sequence`].
//!
//! A [consumer] that acknowledges is a work group; one that only reads is a reader of the stream, or a subscription with a
//! replay. [`api`] carries out the requests of clients.

pub(crate) mod sequence;
pub(crate) mod subjects;

pub(crate) mod config;
pub(crate) mod definitions;
pub(crate) mod error;
pub(crate) mod exchange;
pub(crate) mod stream;

pub(crate) mod frames;
pub(crate) mod pull;
pub(crate) mod push;

pub(crate) mod home;

mod advisories;
pub(crate) mod api;
pub(crate) mod consumer;
pub(crate) mod reader;
pub(crate) mod source;
pub(crate) mod survey;
