//! The part of the JetStream API that consumers use, on top of work groups.
//!
//! A [stream] has a [home], or is a [view] of an instance. Clients that create a stream normally get a home for it.
//!
//! A [consumer] is a work group, or one of the [readers] of a node: these follow a stream, or are subscriptions with a
//! replay. [`api`] carries out the requests of clients.

pub(crate) mod subjects;

pub(crate) mod config;
pub(crate) mod definitions;
pub(crate) mod error;
pub(crate) mod exchange;
pub(crate) mod stream;

pub(crate) mod frames;
pub(crate) mod outbox;
pub(crate) mod pull;
pub(crate) mod push;
pub(crate) mod unfinished;

pub(crate) mod home;
pub(crate) mod view;

pub(crate) mod advisories;
pub(crate) mod api;
pub(crate) mod awaited;
pub(crate) mod backup;
pub(crate) mod consumer;
pub(crate) mod moving;
pub(crate) mod readers;
pub(crate) mod source;
