//! Administrative operations that the CLI and the web console share. They reach the cluster through the Kafka protocol, and
//! print nothing: a front end implements [`session::AdminSession`] and presents the results.

pub mod acl;
pub mod cluster_snapshot;
pub mod conditions;
pub mod coordinators;
pub mod cordon;
pub mod dead_letters;
pub mod decommission;
pub mod diagnosis;
pub mod error;
pub mod group_offsets;
pub mod health;
pub mod json_field;
pub mod maintenance;
pub mod mirror;
pub mod move_progress;
pub mod names;
pub mod offset_reset;
pub mod plan;
pub mod racks;
pub mod reassign;
pub mod reassignment_plan;
pub mod record_json;
pub mod schemas;
pub mod session;
pub mod stop_check;
pub mod stranded;
pub mod text;
pub mod text_file;
pub mod throttle;
pub mod upgrade;
pub mod usage;
