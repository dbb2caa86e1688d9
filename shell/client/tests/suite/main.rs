//! Tests the client against a real broker. Set `VLTAVA_CLIENT_BOOTSTRAP=HOST:PORT` to use an external cluster, such as
//! Apache Kafka.

mod basics;
mod consuming;
mod enqueueing;
mod exactly_once;
mod exits;
mod failures;
mod fake;
mod guides;
mod harness;
mod interruptions;
mod librdkafka;
mod named_partitioners;
mod ownership;
mod partition_streams;
mod processing;
mod producing;
mod schemas;
mod secured;
mod security;
mod sharing;
mod tokens;
mod transactions;
