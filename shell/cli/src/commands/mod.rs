//! The subcommands of `vltava`, one module each. Those that handle records are in the crate `data_commands`.

/// Defines a command with subcommands, and dispatches to them. Offline subcommands run without a connection to a broker.
macro_rules! actions {
    ($(#[$about:meta])* $command:ident { $($action:ident($arguments:ty),)* } $(offline { $($offline:ident($local:ty),)* })?) => {
        $(#[$about])*
        #[derive(Debug, Args)]
        pub struct $command {
            #[command(subcommand)]
            action: Action,
            #[command(flatten)]
            connection: terminal::session::Connection,
        }

        #[derive(Debug, clap::Subcommand)]
        enum Action {
            $($action($arguments),)*
            $($($offline($local),)*)?
        }

        impl $command {
            pub fn run(self) -> Result<(), CliError> {
                $($(if let Action::$offline(arguments) = &self.action {
                    return arguments.run(&self.connection);
                })*)?
                self.connection.run(async |session| match &self.action {
                    $(Action::$action(arguments) => arguments.run(session).await,)*
                    $($(Action::$offline(_) => unreachable!("it ran without a connection"),)*)?
                })
            }
        }
    };
}

pub mod acl;
pub mod broker;
pub mod bucket;
pub mod cluster;
pub mod completion;
pub mod config;
pub mod console;
pub mod doctor;
pub mod group;
pub mod health_check;
pub mod manifest;
pub mod migrate;
pub mod mirror;
pub mod profile;
pub mod quota;
mod reassignment;
pub mod restore;
pub mod schema;
pub mod secure;
pub mod serve;
mod systemd;
pub mod takeover;
pub mod top;
pub mod topic;
pub mod transaction;
mod transaction_deletion;
pub mod user;
