//! The subscriptions of one client. Only subscriptions with something to deliver are polled.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use bellwether_lock::Mutex;

/// A set whose items are polled once they were woken, in turn. For one task.
#[derive(Debug)]
pub struct ReadySet<T> {
    /// Boxed, since half of the places of a map are empty, and most of a small one.
    items: BTreeMap<u64, (Box<T>, Arc<ItemWaker>)>,
    next_key: u64,
    woken: Arc<Mutex<Woken>>,
}

/// The keys of the items that were woken, in that order, each at most once.
#[derive(Debug, Default)]
struct Woken {
    keys: VecDeque<u64>,
    task: Option<Waker>,
}

#[derive(Debug)]
struct ItemWaker {
    key: u64,
    woken: Arc<Mutex<Woken>>,
    is_woken: AtomicBool,
}

impl<T> Default for ReadySet<T> {
    fn default() -> Self {
        Self {
            items: BTreeMap::new(),
            next_key: 0,
            woken: Arc::default(),
        }
    }
}

impl<T> ReadySet<T> {
    /// Adds an item, which is polled soon, and returns its key.
    pub fn insert(&mut self, item: T) -> u64 {
        let key = self.next_key;
        self.next_key += 1;
        let waker = Arc::new(ItemWaker {
            key,
            woken: self.woken.clone(),
            is_woken: AtomicBool::new(false),
        });
        waker.wake_by_ref();
        self.items.insert(key, (Box::new(item), waker));
        key
    }

    /// Adds an item like [`insert`](Self::insert), but does not wake the task, which would be polled once more for nothing.
    /// No item wakes the task until its next [`poll_woken`](Self::poll_woken).
    pub fn insert_while_awake(&mut self, item: T) -> u64 {
        self.woken.lock().task = None;
        self.insert(item)
    }

    /// Polls the items that were woken, until one is ready, and returns its key, too. The returned item is polled again
    /// after the others.
    pub fn next<R>(&mut self, mut poll: impl FnMut(&mut T, &mut Context<'_>) -> Poll<R>) -> Option<(u64, R)> {
        loop {
            let key = self.woken.lock().keys.pop_front()?;
            // A removed item may still have been woken.
            let Some((item, waker)) = self.items.get_mut(&key) else {
                continue;
            };
            waker.is_woken.store(false, Ordering::SeqCst);
            if let Poll::Ready(result) = poll(item, &mut Context::from_waker(&waker.clone().into())) {
                waker.wake_by_ref();
                return Some((key, result));
            }
        }
    }

    /// Like [`next`](Self::next), and wakes the task once there is something.
    pub fn poll_next<R>(
        &mut self,
        context: &mut Context<'_>,
        mut poll: impl FnMut(&mut T, &mut Context<'_>) -> Poll<R>,
    ) -> Poll<(u64, R)> {
        loop {
            if let Some(next) = self.next(&mut poll) {
                return Poll::Ready(next);
            }
            ready!(self.poll_woken(context));
        }
    }

    /// Ready when an item was woken.
    pub fn poll_woken(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut woken = self.woken.lock();
        if !woken.keys.is_empty() {
            return Poll::Ready(());
        }
        if !woken.task.as_ref().is_some_and(|task| task.will_wake(context.waker())) {
            woken.task = Some(context.waker().clone());
        }
        Poll::Pending
    }

    /// Whether an item was woken.
    pub fn has_woken(&self) -> bool {
        !self.woken.lock().keys.is_empty()
    }

    /// Wakes the item with a key.
    pub fn wake_item(&self, key: u64) {
        if let Some((_, waker)) = self.items.get(&key) {
            waker.wake_by_ref();
        }
    }

    /// The keys of the items that were woken and not polled since. Some may have been removed.
    pub fn woken(&self) -> Vec<u64> {
        self.woken.lock().keys.iter().copied().collect()
    }

    /// The item with a key.
    pub fn get_mut(&mut self, key: u64) -> Option<&mut T> {
        self.items.get_mut(&key).map(|(item, _)| &mut **item)
    }

    /// Removes the item with a key.
    pub fn remove(&mut self, key: u64) -> Option<T> {
        self.items.remove(&key).map(|(item, _)| *item)
    }

    /// Removes the items for which this does not hold. Calls it for the oldest first.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.items.retain(|_, (item, _)| keep(item));
    }

    /// The items, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.items.values().map(|(item, _)| &**item)
    }

    /// Number of items.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether there are no items.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}

impl Wake for ItemWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_woken.swap(true, Ordering::SeqCst) {
            return;
        }
        let task = {
            let mut woken = self.woken.lock();
            woken.keys.push_back(self.key);
            woken.task.take()
        };
        if let Some(task) = task {
            task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::Pin;

    use tokio::sync::oneshot::{Receiver, channel};

    use super::*;

    #[test]
    fn only_woken_items_are_polled_and_each_in_its_turn() {
        let (mut set, mut polled) = (ReadySet::default(), 0);
        for left in [2, 0, 1] {
            set.insert(left);
        }
        // Each item is ready as many times as its number.
        let mut next = |set: &mut ReadySet<usize>| {
            let next = set.next(|left, _| {
                polled += 1;
                let Some(less) = left.checked_sub(1) else {
                    return Poll::Pending;
                };
                *left = less;
                Poll::Ready(())
            });
            (next.map(|(key, ())| key), polled)
        };
        let order: Vec<_> = std::iter::repeat_with(|| next(&mut set)).take(5).collect();
        assert_eq!(order, [(Some(0), 1), (Some(2), 3), (Some(0), 4), (None, 6), (None, 6)]);
        *set.get_mut(1).unwrap() = 1;
        set.wake_item(1);
        assert_eq!(next(&mut set), (Some(1), 7));
        set.remove(1);
        assert_eq!(next(&mut set), (None, 7));
        set.retain(|_| false);
        assert!(set.is_empty());
    }

    #[test]
    fn a_task_that_is_awake_is_not_woken_for_its_new_item() {
        // The task is an item of an outer set, which shows its wake-ups.
        let mut tasks = ReadySet::default();
        let key = tasks.insert(ReadySet::default());
        assert_eq!(tasks.next(|set, context| set.poll_woken(context)), None);
        let set = tasks.get_mut(key).unwrap();
        set.insert_while_awake(());
        assert!(set.has_woken() && !tasks.has_woken());

        tasks.wake_item(key);
        let set = tasks.get_mut(key).unwrap();
        let sleep =
            |set: &mut ReadySet<()>, context: &mut Context<'_>| set.poll_next(context, |(), _| Poll::<()>::Pending);
        assert!(sleep(set, &mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!(tasks.next(sleep), None);
        tasks.get_mut(key).unwrap().wake_item(0);
        assert!(tasks.has_woken(), "the latest waker counts");
    }

    #[tokio::test]
    async fn a_waiting_task_is_woken_by_its_items() {
        let mut set = ReadySet::default();
        let (sender, receiver) = channel();
        set.insert(receiver);
        let waiting = tokio::spawn(async move {
            let poll = |receiver: &mut Receiver<u8>, context: &mut Context<'_>| Pin::new(receiver).poll(context);
            poll_fn(|context| set.poll_next(context, poll)).await
        });
        tokio::task::yield_now().await;
        sender.send(7).unwrap();
        assert_eq!(waiting.await.unwrap(), (0, Ok(7)));
    }
}
