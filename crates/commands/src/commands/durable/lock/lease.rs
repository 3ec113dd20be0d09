//! A lock as a key that expires unless its holder writes it again.
//!
//! The holder counts from when it *sent* its last confirmed write, so its time ends before the key expires, however late
//! the write has arrived.

use std::time::Duration;

use anyhow::anyhow;
use bellwether::config::host_name;
use bellwether_client::{BucketHandle, Client, PublishError};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::failure::print_warnings;
use crate::output::printable;

pub(super) const BUCKET: &str = "locks";
/// The key expires this long after a write, by the clock of the bucket's home.
const EXPIRES_AFTER: Duration = Duration::from_secs(20);
/// By then the command is killed. The rest is for a new home whose clock is ahead.
const SAFE_FOR: Duration = Duration::from_secs(17);
/// By then the command is asked to end. A restart of the node and a failover, one after the other, take less.
const GIVE_UP_AFTER: Duration = Duration::from_secs(15);
const RENEW_AFTER: Duration = Duration::from_secs(2);
/// Longest wait for an answer. A node holds a request for up to 5 s while a new home is elected.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(7);
/// Time between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(500);
/// Ends the value of a key that stays after its command has failed.
pub(super) const FAILED: &str = ", whose command has failed";
/// The shortest `max_age` of a key.
const MIN_AGE: Duration = Duration::from_secs(1);

pub(super) struct Lease {
    bucket: BucketHandle,
    key: String,
    /// Unique, so that a write whose answer was lost is recognised.
    value: String,
    /// Of the last known write; 0 before the first.
    revision: u64,
    /// When the last confirmed write was sent. `None` before the first, and once the key has another holder, or none.
    confirmed: Option<Instant>,
    /// The key stays for `at_least` after `taken`, even if this process is killed.
    at_least: Duration,
    taken: Instant,
}

/// The result of a write.
pub(super) enum Claim {
    Held,
    HeldBy(String),
    /// Nothing was written, but the key has no value now.
    Free,
}

impl Lease {
    pub(super) fn new(client: &Client, key: &str, at_least: Duration) -> Self {
        let (host, process, unique) = (host_name(), std::process::id(), rand::random::<u64>());
        Self {
            bucket: client.bucket(BUCKET),
            key: key.to_owned(),
            value: format!("{host}, process {process} ({unique:016x})"),
            revision: 0,
            confirmed: None,
            at_least,
            taken: Instant::now(),
        }
    }

    /// One attempt to take the lock.
    pub(super) async fn take(&mut self) -> Result<Claim, PublishError> {
        loop {
            self.taken = Instant::now();
            let claim = self.write(EXPIRES_AFTER.max(self.at_least)).await?;
            // An answer that is read late, as after Ctrl-Z, proves nothing.
            if self.confirmed.is_none_or(|sent| sent.elapsed() < ANSWER_WITHIN) {
                return Ok(claim);
            }
            self.confirmed = None;
        }
    }

    /// Renews the lock for as long as that works, and returns why it no longer does. Cancel safe.
    pub(super) async fn keep(&mut self) -> anyhow::Error {
        let mut why = "it does not answer".to_owned();
        while let Some(confirmed) = self.confirmed {
            let renewing = async {
                sleep_until(confirmed + RENEW_AFTER).await;
                while let Err(err) = self.write(EXPIRES_AFTER.max(self.still_wanted())).await {
                    why = err.to_string();
                    sleep(PAUSE).await;
                }
            };
            if timeout_at(confirmed + GIVE_UP_AFTER, renewing).await.is_err() {
                return anyhow!("the node has not renewed it for {} s: {why}", GIVE_UP_AFTER.as_secs());
            }
            why = "it does not answer".to_owned();
        }
        anyhow!("its key has expired, or was changed by somebody else")
    }

    /// Lets the next write tell those who skip the command that it has failed.
    pub(super) fn note_failure(&mut self) {
        self.value.push_str(FAILED);
    }

    /// Frees the lock, now or `after` some time. If that fails, it expires.
    pub(super) async fn release(&mut self, after: Duration) {
        let releasing = async {
            if !after.is_zero() {
                return self.write(after.max(MIN_AGE)).await.map(drop);
            }
            // A renewal may have been under way.
            while !self.bucket.remove_if(&self.key, self.revision).await? && matches!(self.read().await?, Claim::Held) {
            }
            Ok(())
        };
        let why = match timeout(ANSWER_WITHIN, releasing).await {
            Ok(Ok(())) => return,
            Ok(Err(err)) => err.to_string(),
            Err(_) => "the node does not answer".to_owned(),
        };
        print_warnings([format!("the lock `{}` stays until it expires: {why}", self.key)]);
    }

    /// Writes the key if it has no value before the first write, or the value of this holder.
    async fn write(&mut self, age: Duration) -> Result<Claim, PublishError> {
        let bucket = self.bucket.clone().max_age(age);
        loop {
            let sent = Instant::now();
            if let Some(revision) = bucket.set_if(&self.key, self.revision, self.value.clone()).await? {
                (self.revision, self.confirmed) = (revision, Some(sent));
                return Ok(Claim::Held);
            }
            match self.read().await? {
                Claim::Held => {}
                claim => return Ok(claim),
            }
        }
    }

    /// Finds out who holds the lock, and the revision for the next write.
    async fn read(&mut self) -> Result<Claim, PublishError> {
        let claim = match self.bucket.get(&self.key).await? {
            Some(value)
                if value
                    .message
                    .payload
                    .starts_with(self.value.trim_end_matches(FAILED).as_bytes()) =>
            {
                self.revision = value.revision;
                return Ok(Claim::Held);
            }
            Some(value) => Claim::HeldBy(printable(&String::from_utf8_lossy(&value.message.payload)).to_string()),
            None => Claim::Free,
        };
        (self.revision, self.confirmed) = (0, None);
        Ok(claim)
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Until this time, nobody else gets the lock.
    pub(super) fn safe_until(&self) -> Instant {
        self.confirmed.map_or_else(Instant::now, |sent| sent + SAFE_FOR)
    }

    /// What is left of `at_least`.
    pub(super) fn still_wanted(&self) -> Duration {
        self.at_least.saturating_sub(self.taken.elapsed())
    }
}
