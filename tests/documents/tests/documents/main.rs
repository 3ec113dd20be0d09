//! Compatibility tests with ExESDB Gater, the PubSub library of the event store ExESDB: Bellwether accepts its topics,
//! event tags and fields, and publishes the same. Modules and tests are named after the parts of ExESDB Gater's
//! documentation that they cover.
//!
//! `tests/PROMISES.md` lists the features of ExESDB Gater with the tests that show them. `capabilities`, `rules`,
//! `structure` and `workflows` check the sources of this project.

#![expect(clippy::unwrap_used, reason = "a failed set-up fails the test")]

mod quick_reference;

mod integration_guide;

mod messages_module;

mod event_driven_architecture;

mod gater_architecture;

mod capabilities;

mod promises;

mod rules;

mod structure;

mod workflows;

mod lab;
