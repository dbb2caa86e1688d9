//! A blocking API, for programs without an async runtime.
//!
//! [`Producer`] and [`Consumer`] block where their async namesakes return futures, and dereference to those for the
//! other methods. [`wait`] blocks on any other call, such as those of the admin client and the share consumer.
//!
//! ```no_run
//! use vltava_client::{ProducerConfig, ProducerRecord, blocking};
//!
//! # fn main() -> Result<(), vltava_client::Error> {
//! let producer = blocking::Producer::new(ProducerConfig::from_map([("bootstrap.servers", "127.0.0.1:9092")])?)?;
//! let stored = producer.send(ProducerRecord::new("rivers", "Vltava"))?.wait()?;
//! println!("stored at {:?}", stored.offset);
//! producer.close();
//! # Ok(())
//! # }
//! ```

use crate::consumer::ListenerResult;
use crate::{
    ConsumerConfig, ConsumerRecords, DeliveryError, DeliveryFuture, Error, GroupMetadata, Offset, OffsetAndMetadata,
    Partition, ProducerConfig, ProducerRecord, Rebalance, RebalanceFn, RebalanceListener, RecordMetadata, Text,
    Timestamp, TopicPartition,
};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

/// Blocks the thread until a future of this crate completes.
///
/// # Panics
/// If it would block a client's I/O thread, as in a delivery or commit callback. The future might never complete there.
pub fn wait<F: Future>(future: F) -> F::Output {
    // Inside a Tokio task, an exhausted budget would defer the wake-up until this call has returned.
    let mut future = pin!(tokio::task::unconstrained(future));
    let signal = Arc::new(Signal { thread: std::thread::current(), is_woken: AtomicBool::new(false) });
    let waker = Waker::from(signal.clone());
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        assert!(!crate::io_thread::is_current(), "a callback must not block: use `try_send`, or another thread");
        while !signal.is_woken.swap(false, Ordering::Acquire) {
            std::thread::park();
        }
    }
}

struct Signal {
    thread: Thread,
    /// A nested `wait` may consume the thread's own token.
    is_woken: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// Defines the blocking form of these methods of an async client, and dereferences to it for the rest.
macro_rules! blocking {
    ($client:ident { $(fn $name:ident($this:ident: $receiver:ty $(, $argument:ident: $type:ty)*) $(-> $output:ty)?;)* }) => {
        impl $client {$(
            #[doc = concat!("Blocks on [`crate::", stringify!($client), "::", stringify!($name), "`].")]
            #[inline]
            pub fn $name($this: $receiver $(, $argument: $type)*) $(-> $output)? {
                wait($this.0.$name($($argument),*))
            }
        )*}

        impl std::ops::Deref for $client {
            type Target = crate::$client;

            fn deref(&self) -> &crate::$client {
                &self.0
            }
        }
    };
}

/// A blocking [`Producer`](crate::Producer). Clones share its connections and buffer.
#[derive(Clone, Debug)]
pub struct Producer(crate::Producer);

impl Producer {
    /// As [`crate::Producer::new`].
    pub fn new(config: ProducerConfig) -> Result<Producer, Error> {
        crate::Producer::new(config).map(Producer::from)
    }
}

impl From<crate::Producer> for Producer {
    fn from(producer: crate::Producer) -> Producer {
        Producer(producer.for_threads())
    }
}

blocking!(Producer {
    fn send(self: &Self, record: ProducerRecord) -> Result<DeliveryFuture, Error>;
    fn deliver(self: &Self, record: ProducerRecord) -> Result<RecordMetadata, DeliveryError>;
    fn send_with(self: &Self, record: ProducerRecord, callback: impl FnOnce(Result<RecordMetadata, Error>) + Send + 'static);
    fn partitions_for(self: &Self, topic: impl Into<Text>) -> Result<Vec<Partition>, Error>;
    fn flush(self: &Self);
    fn init_transactions(self: &Self) -> Result<(), Error>;
    fn send_offsets_to_transaction(
        self: &Self,
        offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
        group: GroupMetadata
    ) -> Result<(), Error>;
    fn commit_transaction(self: &Self) -> Result<(), Error>;
    fn abort_transaction(self: &Self) -> Result<(), Error>;
    fn close(self: Self);
    fn close_within(self: Self, timeout: Duration) -> Result<(), Error>;
});

/// A blocking [`Consumer`](crate::Consumer).
#[derive(Debug)]
pub struct Consumer(crate::Consumer);

impl Consumer {
    /// As [`crate::Consumer::new`].
    pub fn new(config: ConsumerConfig) -> Result<Consumer, Error> {
        crate::Consumer::new(config).map(Consumer)
    }

    /// Blocks on [`crate::Consumer::on_rebalance`].
    pub fn on_rebalance<F>(&self, listener: F)
    where
        F: AsyncFn(&crate::Consumer, Rebalance) -> ListenerResult
            + for<'a> RebalanceFn<'a>
            + Clone
            + Send
            + Sync
            + 'static,
    {
        wait(self.0.on_rebalance(listener));
    }
}

impl From<crate::Consumer> for Consumer {
    fn from(consumer: crate::Consumer) -> Consumer {
        Consumer(consumer)
    }
}

type Offsets<O = Offset> = BTreeMap<TopicPartition, O>;

blocking!(Consumer {
    fn assign(self: &Self, partitions: impl IntoIterator<Item = (TopicPartition, Option<Offset>)>) -> Result<(), Error>;
    fn subscribe_to(self: &Self, topics: impl IntoIterator<Item = impl Into<Text>>) -> Result<(), Error>;
    fn subscribe(self: &Self, topics: impl IntoIterator<Item = Text>) -> Result<(), Error>;
    fn subscribe_pattern(self: &Self, pattern: &str) -> Result<(), Error>;
    fn set_listener(self: &Self, listener: impl RebalanceListener + 'static);
    fn unsubscribe(self: &Self) -> Result<(), Error>;
    fn poll(self: &Self, timeout: Duration) -> Result<ConsumerRecords, Error>;
    fn commit_sync(self: &Self) -> Result<(), Error>;
    fn commit(self: &Self, offsets: Offsets<impl Into<OffsetAndMetadata> + Clone>) -> Result<(), Error>;
    fn committed(self: &Self, partitions: impl IntoIterator<Item = TopicPartition>) -> Result<Offsets, Error>;
    fn committed_with_metadata(
        self: &Self,
        partitions: impl IntoIterator<Item = TopicPartition>
    ) -> Result<Offsets<OffsetAndMetadata>, Error>;
    fn seek(self: &Self, partition: TopicPartition, to: impl Into<OffsetAndMetadata>) -> Result<(), Error>;
    fn seek_to_beginning(self: &Self, partitions: impl IntoIterator<Item = TopicPartition>) -> Result<(), Error>;
    fn seek_to_end(self: &Self, partitions: impl IntoIterator<Item = TopicPartition>) -> Result<(), Error>;
    fn positions(self: &Self) -> Result<Offsets, Error>;
    fn offsets_for_times(self: &Self, times: BTreeMap<TopicPartition, Timestamp>) -> Result<Offsets<Option<Offset>>, Error>;
    fn beginning_offsets(self: &Self, partitions: Vec<TopicPartition>) -> Result<Offsets, Error>;
    fn end_offsets(self: &Self, partitions: Vec<TopicPartition>) -> Result<Offsets, Error>;
    fn close(self: Self) -> Result<(), Error>;
    fn close_within(self: Self, timeout: Duration) -> Result<(), Error>;
});
