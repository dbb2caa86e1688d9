//! The type of the Avro workload.

use crate::Load;
use serde::{Deserialize, Serialize};

/// Go can embed only files of its own package.
pub const SCHEMA: &str = include_str!("../franz/order.avsc");

#[derive(Serialize, Deserialize)]
pub struct Order {
    id: i64,
    customer: String,
    amount: f64,
    items: i32,
    /// Has the workload's record size.
    pub note: String,
}

pub fn orders(load: &Load) -> Vec<Order> {
    let order = |(number, note): (i32, Vec<u8>)| Order {
        id: i64::from(number) * 1_000_003,
        customer: format!("customer-{number}"),
        amount: f64::from(number) / 4.0,
        items: number % 10,
        note: String::from_utf8(note).expect("it is text"),
    };
    (0..).zip(load.values()).map(order).collect()
}
