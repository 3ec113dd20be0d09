//! Reads, sets and removes the values of a bucket, under conditions.

use std::time::Duration;

use bellwether_message::bucket::{BUCKET_OPERATION, sets_value};
use bellwether_message::{ContentType, DEFAULT_EVENT, Draft, Pattern, Topic};

use super::Streams;
use crate::requests::{Append, AppendError, Page, ReadStream, StreamError, StreamMessage};
use crate::rules::{Appended, Bucket, BucketError, Expect};

/// What must be true of a key for a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyCondition {
    /// Nothing.
    Any,
    /// Its last change has this revision.
    Revision(u64),
    /// It has a value.
    HasValue,
    /// It has no value: it never had one, or that was removed or has ended.
    HasNoValue,
}

/// The values of a [`Bucket`]. Cheap to clone.
#[derive(Debug, Clone)]
pub struct BucketValues {
    streams: Streams,
    bucket: Bucket,
    max_age: Option<Duration>,
    is_stale: bool,
}

/// Why a key was not read or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key is invalid.
    #[error(transparent)]
    Key(#[from] BucketError),
    /// The [`KeyCondition`] is not met.
    #[error("nothing has changed: the key is not as expected; read it again")]
    Unmet,
    /// The bucket cannot be read.
    #[error(transparent)]
    Stream(#[from] StreamError),
    /// The change cannot be stored.
    #[error(transparent)]
    Append(#[from] AppendError),
}

/// What a change of a key has done.
#[derive(Debug, Clone, Copy)]
pub enum KeyOutcome {
    /// It is stored.
    Changed(Appended),
    /// There was no value to remove.
    NoValue,
    /// The condition is not met.
    Unmet,
}

impl Streams {
    /// The values of a bucket. To create it, [set](Self::set) its [stream](Bucket::stream) with [`Bucket::settings`].
    pub fn bucket(&self, bucket: &Bucket) -> BucketValues {
        BucketValues {
            streams: self.clone(),
            bucket: bucket.clone(),
            max_age: None,
            is_stale: false,
        }
    }
}

impl BucketValues {
    /// Lets the values that are set from here end after this time, as [`Append::max_age`] does.
    #[must_use]
    pub fn max_age(mut self, age: Duration) -> Self {
        self.max_age = Some(age);
        self
    }

    /// Lets the values that are read from here be [stale](ReadStream::is_stale).
    #[must_use]
    pub fn stale(mut self) -> Self {
        self.is_stale = true;
        self
    }

    /// The value of a key, if it has one. Its revision is the number of the message.
    ///
    /// # Errors
    /// [`KeyError`]
    pub async fn get(&self, key: &str) -> Result<Option<StreamMessage>, KeyError> {
        Ok(self.newest(&self.bucket.topic(key)?).await?.filter(has_value))
    }

    /// Sets a value, and returns its revision. Its content type is detected.
    ///
    /// # Errors
    /// [`KeyError`]; nothing has changed, unless [`AppendError`] states otherwise.
    pub async fn set(&self, key: &str, value: impl Into<Vec<u8>>, condition: KeyCondition) -> Result<u64, KeyError> {
        let (draft, value) = (Draft::new(self.bucket.topic(key)?, DEFAULT_EVENT), value.into());
        let mut change = Append::new(draft.payload(ContentType::detect(&value), value), Expect::Any);
        change.max_age = self.max_age;
        self.change(change, condition).await?.ok_or(KeyError::Unmet)
    }

    /// Removes a value, and returns the revision of that change; `None` if there was no value.
    ///
    /// # Errors
    /// [`KeyError`]; nothing has changed, unless [`AppendError`] states otherwise.
    pub async fn remove(&self, key: &str, condition: KeyCondition) -> Result<Option<u64>, KeyError> {
        let mut draft = Draft::new(self.bucket.topic(key)?, DEFAULT_EVENT);
        draft.headers.push(BUCKET_OPERATION, "DEL").map_err(AppendError::from)?;
        self.change(Append::new(draft, Expect::Any), condition).await
    }

    async fn change(&self, change: Append, condition: KeyCondition) -> Result<Option<u64>, KeyError> {
        let store = |append| async move {
            match self.streams.append(self.bucket.stream(), append).await {
                Err(AppendError::WrongVersion(_) | AppendError::NotRepeated) => Ok(None),
                appended => appended.map(Some).map_err(KeyError::from),
            }
        };
        match self.change_by(change, condition, store).await? {
            KeyOutcome::Changed(appended) => Ok(Some(appended.last)),
            KeyOutcome::NoValue => Ok(None),
            KeyOutcome::Unmet => Err(KeyError::Unmet),
        }
    }

    /// Stores the one message of `change` if its key is as expected. For listeners, which check and count each append:
    /// `store` appends, and returns `None` if the newest message of the key is not the expected one.
    #[doc(hidden)]
    pub async fn change_by<E, F>(
        &self,
        change: Append,
        condition: KeyCondition,
        store: impl Fn(Append) -> F,
    ) -> Result<KeyOutcome, E>
    where
        E: From<StreamError>,
        F: Future<Output = Result<Option<Appended>, E>>,
    {
        let Some((draft, _)) = change.messages.first() else {
            return Ok(KeyOutcome::Unmet);
        };
        loop {
            let (mut append, mut may_have_changed) = (change.clone(), false);
            let expect = match condition {
                KeyCondition::Any if sets_value(draft.headers.view()) => Expect::Any,
                KeyCondition::Revision(revision) => Expect::Number(revision),
                _ => {
                    // This read decides whether the condition is met, so it must not be stale.
                    let present = Self {
                        is_stale: false,
                        ..self.clone()
                    };
                    let newest = present.newest(&draft.topic).await?;
                    let number = newest.as_ref().map_or(0, |newest| newest.number);
                    let is_met = newest.as_ref().is_some_and(has_value) != (condition == KeyCondition::HasNoValue);
                    // There is no value to remove. A request with an idempotency key is sent all the same: it may
                    // be a repetition, and then has to get the answer of the first request.
                    if !is_met && condition == KeyCondition::Any && change.key.is_none() {
                        return Ok(KeyOutcome::NoValue);
                    }
                    may_have_changed = is_met;
                    if !is_met {
                        append.only_if_repeated();
                    }
                    Expect::Number(number)
                }
            };
            append.messages.iter_mut().for_each(|(_, expected)| *expected = expect);
            match store(append).await? {
                Some(appended) => return Ok(KeyOutcome::Changed(appended)),
                // Another program has set or removed the value meanwhile.
                None if may_have_changed => {}
                None if condition == KeyCondition::Any => return Ok(KeyOutcome::NoValue),
                None => return Ok(KeyOutcome::Unmet),
            }
        }
    }

    /// The newest message on the topic of a key, which may have removed its value.
    #[doc(hidden)]
    pub async fn newest(&self, topic: &Topic) -> Result<Option<StreamMessage>, StreamError> {
        let page = self.page_of_newest(topic, None).await?;
        Ok(page.messages.into_iter().next())
    }

    /// The page with the [newest](Self::newest) message on a topic, which is [loaded up to](ReadStream::loading_up_to) this size.
    #[doc(hidden)]
    pub async fn page_of_newest(&self, topic: &Topic, max_loaded: Option<usize>) -> Result<Page, StreamError> {
        let mut read = ReadStream::new([Pattern::from(topic.clone())]).last_per_topic().max(1);
        read.is_stale = self.is_stale;
        read.max_loaded = max_loaded;
        self.streams.read(self.bucket.stream(), &read).await
    }
}

fn has_value(message: &StreamMessage) -> bool {
    sets_value(message.envelope.head().headers())
}
