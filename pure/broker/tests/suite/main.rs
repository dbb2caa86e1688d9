//! Whole brokers on disks in memory. One program for all: each would compile the broker anew.

mod batches;
mod brokers;
mod coordinators;
mod copies;
mod directories;
mod failover;
mod fetches;
mod full_disk;
mod groups;
mod health;
mod listeners;
mod logins;
mod odd_requests;
mod producers;
mod refusals;
mod requests;
mod rights;
mod settings;
mod storage;
mod takeover;
mod throttles;
mod tokens;
mod transactions;
mod upgrades;
mod world;
