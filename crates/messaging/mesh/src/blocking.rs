//! Work that may wait for the disk, which tasks must not do themselves.

use std::any::Any;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, StoreFigures};
use bellwether_message::Instance;
use bellwether_store::Disk;
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// Time after which a feed is read again that could not be read; see
/// [`StoredFeed::read`](bellwether_broker::StoredFeed::read).
pub const READ_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Work and its result, without their types: the runtime's code for a task is compiled once, not for each caller.
type Work = Box<dyn FnOnce() -> Done + Send>;
type Done = Box<dyn Any + Send>;

/// Runs `work` that uses a disk, on a thread that may wait for it. It is completed even if the future is dropped. In a
/// simulation, which needs one order for everything, it runs at once, or after the [delay](Disk::next_delay) of the disk.
pub async fn on_disk<T: Send + 'static>(disk: &dyn Disk, work: impl FnOnce() -> T + Send + 'static) -> T {
    if disk.may_block() {
        return on_thread(work).await;
    }
    let Some(delay) = disk.next_delay() else { return work() };
    result_of(after(delay, erased(work))).await
}

/// Like [`on_disk`], but in a simulation too, other tasks run before the present task goes on.
pub(crate) async fn blocking<T: Send + 'static>(disk: &dyn Disk, work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = on_disk(disk, work).await;
    if !disk.may_block() {
        tokio::task::yield_now().await;
    }
    done
}

/// Runs `work` on a thread that may wait for a disk. It is completed even if the future is dropped.
pub async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    result_of(begin_on_thread(erased(work))).await
}

fn erased<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Work {
    Box::new(|| Box::new(work()))
}

fn begin_on_thread(work: Work) -> JoinHandle<Done> {
    tokio::task::spawn_blocking(work)
}

/// Runs `work` after a delay, in a task of its own.
fn after(delay: Duration, work: Work) -> JoinHandle<Done> {
    tokio::spawn(async move {
        sleep(delay).await;
        work()
    })
}

async fn result_of<T: 'static>(work: JoinHandle<Done>) -> T {
    match work.await {
        Ok(done) => *done
            .downcast()
            .expect("the caller asks for the type that its work returns"),
        Err(err) if err.is_panic() => std::panic::resume_unwind(err.into_panic()),
        // The runtime ends, and this task with it.
        Err(_) => std::future::pending().await,
    }
}

/// Searches one of this node's feeds, like [`read_feed`], again and again while the disk cannot be read. The function
/// that `search` gets returns false once the future is dropped and the result is no longer needed.
pub(crate) async fn search_feed<T: Send + 'static>(
    broker: &Broker,
    instance: Option<Instance>,
    search: impl Fn(&Broker, &dyn Fn() -> bool) -> io::Result<T> + Clone + Send + 'static,
) -> T {
    let waiting = Arc::new(());
    loop {
        let (awaited, search) = (Arc::downgrade(&waiting), search.clone());
        let found = read_feed(broker, instance, move |broker| {
            search(broker, &|| awaited.strong_count() > 0)
        });
        match found.await {
            Ok(found) => return found,
            Err(err) => {
                tracing::debug!(%err, "a feed cannot be searched at present");
                sleep(READ_AGAIN_AFTER).await;
            }
        }
    }
}

/// Reads one of this node's feeds, or a copy of another one. If anything of the instance is on disk, this happens on a
/// thread that may wait for the disk.
pub(crate) async fn read_feed<T: Send + 'static>(
    broker: &Broker,
    instance: Option<Instance>,
    read: impl FnOnce(&Broker) -> T + Send + 'static,
) -> T {
    if !feed_may_block(broker, instance) {
        return read(broker);
    }
    let broker = broker.clone();
    on_thread(move || read(&broker)).await
}

/// Whether [`read_feed`] takes another thread. In a simulation, it never does.
pub(crate) fn feed_may_block(broker: &Broker, instance: Option<Instance>) -> bool {
    let store = instance.and_then(|instance| broker.store(instance));
    let may_read_spool = instance.is_some_and(|instance| broker.spools_may_block(instance));
    let has_none = |metrics: StoreFigures| metrics.bytes == 0 && metrics.copied_bytes == 0;
    // The nodes of a new mesh ask each other for alerts all at once, when nothing is stored yet.
    let may_read_store = store.is_some_and(|store| store.may_block() && !has_none(store.metrics()));
    broker.history_may_block() || may_read_store || may_read_spool
}
