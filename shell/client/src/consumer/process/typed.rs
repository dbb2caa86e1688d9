//! Concurrent processing of typed records: an adapter around the handler.

use super::attempts::Undecided;
use super::{ProcessError, ProcessOptions};
use crate::error::Error;
use crate::serial::{TypedConsumer, TypedRecord};
use std::time::Duration;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

impl<K: Send + 'static, V: Send + 'static> TypedConsumer<K, V> {
    /// As [`Consumer::process`](crate::Consumer::process), with typed records.
    ///
    /// An invalid record fails like its handler, with [`Error::Serialization`]. After any other error of a deserializer,
    /// such as an outage of the schema registry, the record is retried for as long as that lasts, and the
    /// [failure policy](ProcessOptions::on_failure) cannot skip it.
    ///
    /// # Errors
    /// The same as [`Consumer::process`](crate::Consumer::process).
    pub async fn process<F, E>(
        &self,
        options: ProcessOptions<'_>,
        handler: impl Fn(TypedRecord<K, V>) -> F + Send + Sync,
    ) -> Result<(), ProcessError>
    where
        F: Future<Output = Result<(), E>> + Send,
        E: Into<BoxError>,
    {
        // The timeout of the whole attempt would reach the policy as a failure of the handler.
        let limit = Duration::from_millis(self.consumer.shared.with(|state, _| state.poll_interval_ms)? / 2);
        let problem = "a deserializer took half of max.poll.interval.ms";
        let handler = &handler;
        let adapter = move |partition, record| async move {
            let decoded = self.consumer.shared.within(limit, self.decoder.decode(partition, record)).await;
            let typed = match decoded.unwrap_or_else(|| Err(Error::TimedOut { problem: Some(problem.to_owned()) })) {
                Ok(typed) => typed,
                Err(error @ Error::Serialization(_)) => return Err(BoxError::from(error)),
                Err(error) => return Err(BoxError::from(Undecided(error))),
            };
            handler(typed).await.map_err(Into::into)
        };
        self.consumer.process(options, adapter).await
    }
}
