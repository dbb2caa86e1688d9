//! Exactly-once processing in one call. It must recover from every fault by itself.

use super::consumer::may_rebalance;
use super::{app, producer};
use crate::records::id_of;
use std::convert::Infallible;
use vltava_client::{ConsumedRecord, ConsumerConfig, Error, ExactlyOnceProcessor, ProcessError};

pub async fn run<F: Future<Output = ()>>(
    consumer: ConsumerConfig,
    handle: impl Fn(ConsumedRecord) -> F,
) -> Result<(), Error> {
    let mut producer = producer::config(Vec::new(), true)?;
    // As in the example, nothing but its timeout ends the transaction of a killed member.
    if app().plan.is("fault", "all") {
        producer.options.transactional_id = None;
    }
    let copy = |_, record: ConsumedRecord| {
        let output = app().records.build(&app().output, id_of(record.value.as_ref()).expect("the record is intact"));
        let work = handle(record);
        async {
            work.await;
            Ok::<_, Infallible>([output])
        }
    };
    let processor = ExactlyOnceProcessor::new(consumer, producer).shutdown(app().commanded(|it| it == "close"));
    let result = processor.process([app().name.clone()], copy).await;
    if may_rebalance() {
        event!("rewind by the transactions that rebalances have aborted");
    }
    result.map_err(|error| match error {
        ProcessError::Consumer(error) => error,
        error => panic!("the handler cannot fail: {error}"),
    })
}
