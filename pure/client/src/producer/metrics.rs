//! Producer metrics and their Kafka-style names.

/// A producer's counters and gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerMetrics {
    /// Records sent, excluding retries.
    pub records_sent: u64,
    /// Batches sent, excluding retries.
    pub batches_sent: u64,
    /// Bytes of those batches after compression.
    pub bytes_sent: u64,
    /// Bytes of those batches before compression.
    pub plain_bytes_sent: u64,
    /// Produce requests sent.
    pub requests_sent: u64,
    /// Records delivered successfully.
    pub records_delivered: u64,
    /// Batches delivered successfully.
    pub batches_delivered: u64,
    /// Enqueued records that failed permanently.
    pub records_failed: u64,
    /// Records resent, counted for each retry.
    pub records_retried: u64,
    /// Batches resent, counted for each retry.
    pub batches_retried: u64,
    /// Batches split after `MESSAGE_TOO_LARGE`.
    pub batches_split: u64,
    /// The total time from the creation of batches to their first send, in microseconds.
    pub queue_us_total: u64,
    /// The longest such time of one batch.
    pub queue_us_max: u64,
    /// The total time from the creation of batches to their successful delivery, in microseconds.
    pub delivery_us_total: u64,
    /// Enqueued records that are neither delivered nor failed yet.
    pub records_buffered: usize,
    /// The bytes of `buffer.memory` in use.
    pub bytes_buffered: usize,
    /// The value of `buffer.memory`.
    pub bytes_buffered_max: usize,
    /// Produce requests that await a response.
    pub requests_in_flight: usize,
}

impl ProducerMetrics {
    /// Returns the metrics with Kafka-style names and units.
    #[must_use]
    pub fn named(&self) -> [(&'static str, f64); 16] {
        #[expect(clippy::cast_precision_loss, reason = "the values are only displayed")]
        let number = |count: u64| count as f64;
        let share = |part: u64, whole: u64| if whole == 0 { 0.0 } else { number(part) / number(whole) };
        let bytes = |count: usize| number(u64::try_from(count).unwrap_or(u64::MAX));
        [
            ("record-send-total", number(self.records_sent)),
            ("record-error-total", number(self.records_failed)),
            ("record-retry-total", number(self.records_retried)),
            ("records-per-request-avg", share(self.records_sent, self.requests_sent)),
            ("byte-total", number(self.bytes_sent)),
            ("batch-size-avg", share(self.bytes_sent, self.batches_sent)),
            ("batch-split-total", number(self.batches_split)),
            ("compression-rate-avg", share(self.bytes_sent, self.plain_bytes_sent)),
            ("record-queue-time-avg", share(self.queue_us_total, self.batches_sent) / 1000.0),
            ("record-queue-time-max", number(self.queue_us_max) / 1000.0),
            ("request-total", number(self.requests_sent)),
            ("requests-in-flight", bytes(self.requests_in_flight)),
            ("buffer-total-bytes", bytes(self.bytes_buffered_max)),
            ("buffer-available-bytes", bytes(self.bytes_buffered_max.saturating_sub(self.bytes_buffered))),
            ("batches-delivered-total", number(self.batches_delivered)),
            ("records-delivered-total", number(self.records_delivered)),
        ]
    }
}
