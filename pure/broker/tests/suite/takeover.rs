//! Checks on directories that Apache Kafka wrote, before they are changed.
