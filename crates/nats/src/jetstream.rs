//! The part of the JetStream API that consumers use, on top of work groups.
//!
//! A [stream] has a [home], or is a [view] of an instance. Clients that create a stream normally get a home for it.
//!
//! A [consumer] that acknowledges is a work group; one that only reads is a reader of the stream, or a subscription with a
//! replay. [`api`] carries out the requests of clients.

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
pub(crate) mod view;

mod advisories;
pub(crate) mod api;
pub(crate) mod consumer;
pub(crate) mod source;
