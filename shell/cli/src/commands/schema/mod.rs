//! `vltava schema`: manages the subjects of Vltava's schema registry or of another one.

mod changes;
mod diff;
mod file;
mod listing;
mod settings;

use clap::{Args, Subcommand};
use operations::schemas::{During, Error, RegistryClient, Version};
use serde_json::Value;
use terminal::error::{CliError, nearest};
use terminal::output::print;
use terminal::schema_registry::{self, URL_HELP};
use terminal::session::Connection;
use terminal::table::printable;

/// The registry's error code for a subject that does not exist.
const SUBJECT_NOT_FOUND: u32 = 40401;

/// Manage Avro, Protobuf and JSON schemas in a schema registry.
///
/// A subject in a context is written :.CONTEXT:SUBJECT. Schema files may be UTF-8 or UTF-16, with a byte-order mark and
/// any line endings.
///
/// All commands choose their registry in the same way. First comes --schema-registry, the client property
/// schema.registry.url, or VLTAVA_SCHEMA_REGISTRY. A URL may have a path, and several are separated by commas and tried
/// in turn. This command then needs no broker. The variable is ignored with a profile, or if the command line names
/// another cluster than VLTAVA_BOOTSTRAP. Without a profile and without VLTAVA_BOOTSTRAP, VLTAVA_SCHEMA_REGISTRY
/// applies to any cluster, with a warning if the command line names one.
///
/// Otherwise they use the cluster's own registry, if it reports this cluster's id: on a bootstrap host at its port plus
/// 8989, or else at the port in the brokers' settings, which needs DescribeConfigs on the cluster. It gets the
/// command's TLS settings, and its SASL password or OAuth token. A SCRAM password is not sent to another machine
/// without TLS.
///
/// A registry that is named by its URL gets only the credentials in the following client properties. Each may have the
/// prefix `schema.registry.`, and other commands skip them, so one file serves all.
///
/// basic.auth.user.info is USER:PASSWORD, which may also be in the URL. basic.auth.credentials.source is USER_INFO,
/// URL, or SASL_INHERIT for the cluster's user and password.
///
/// bearer.auth.token is a bearer token. To get one from an OAuth server, set bearer.auth.issuer.endpoint.url,
/// bearer.auth.client.id, bearer.auth.client.secret and bearer.auth.scope. bearer.auth.credentials.source is
/// STATIC_TOKEN, OAUTHBEARER, or SASL_OAUTHBEARER_INHERIT for the cluster's token. bearer.auth.logical.cluster and
/// bearer.auth.identity.pool.id are sent as headers, for Confluent Cloud.
///
/// `schema.registry.ssl.*` are the trust and key stores, named like Kafka's. By default, the system's CAs are trusted.
/// http.connect.timeout.ms and http.read.timeout.ms default to --timeout. Redirects are not followed, proxies are not
/// used, and a response may have up to 32 MiB.
#[derive(Debug, Args)]
pub struct Schema {
    #[command(subcommand)]
    action: Action,
    #[arg(long, value_name = "URL", global = true, help = URL_HELP, help_heading = "Common options")]
    schema_registry: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Action {
    Register(changes::Register),
    Check(changes::Check),
    List(listing::List),
    Versions(listing::Versions),
    Show(listing::Show),
    Diff(diff::Diff),
    Compatibility(settings::Compatibility),
    Mode(settings::Mode),
    Delete(changes::Delete),
}

/// What a subcommand runs with. Unlike a `Session`, it needs no broker.
struct Context {
    registry: RegistryClient,
    is_json: bool,
}

impl Schema {
    pub fn run(self) -> Result<(), CliError> {
        let (mut gathered, is_json) = (self.connection.clone(), self.connection.json);
        gathered.gather()?;
        let Some(registry) = schema_registry::named(self.schema_registry.as_deref(), &gathered)? else {
            return gathered.run(async |session| {
                self.action.run(&Context { registry: schema_registry::of_cluster(session).await?, is_json }).await
            });
        };
        // Rejects misspelled properties.
        gathered.admin_config()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(self.action.run(&Context { registry, is_json }))
    }
}

impl Action {
    async fn run(&self, context: &Context) -> Result<(), CliError> {
        match self {
            Action::Register(register) => register.run(context).await,
            Action::Check(check) => check.run(context).await,
            Action::List(list) => list.run(context).await,
            Action::Versions(versions) => versions.run(context).await,
            Action::Show(show) => show.run(context).await,
            Action::Diff(diff) => diff.run(context).await,
            Action::Compatibility(compatibility) => compatibility.run(context).await,
            Action::Mode(mode) => mode.run(context).await,
            Action::Delete(delete) => delete.run(context).await,
        }
    }
}

impl Context {
    /// Prints the JSON value with `--json`, and otherwise the text.
    fn print(&self, json: impl FnOnce() -> Value, text: impl FnOnce() -> String) -> Result<(), CliError> {
        print(self.is_json, json, text)
    }

    /// Prints a result whose text is one line.
    fn print_line(&self, json: Value, line: &str) -> Result<(), CliError> {
        self.print(|| json, || printable(line) + "\n")
    }

    /// Names the subject in an error, and suggests a similar one if it does not exist.
    async fn of_subject<T>(&self, verb: &str, subject: &str, result: Result<T, Error>) -> Result<T, CliError> {
        match result {
            Err(error) if error.code() == Some(SUBJECT_NOT_FOUND) => Err(self.missing(subject).await),
            result => result.map_err(|error| error.during(&format!("{verb} subject `{subject}`"))),
        }
    }

    async fn missing(&self, subject: &str) -> CliError {
        let known = self.registry.subjects(true).await.unwrap_or_default();
        CliError::missing(match nearest(subject, known.iter().map(String::as_str)) {
            Some(same) if same == subject => {
                format!("subject `{subject}` is soft-deleted: see `vltava schema list --deleted`")
            }
            Some(similar) => format!("subject `{subject}` does not exist: did you mean `{similar}`?"),
            None => format!("subject `{subject}` does not exist: see `vltava schema list`"),
        })
    }
}

fn version(text: &str) -> Result<Version, String> {
    Version::parse(text).ok_or_else(|| "expected `latest` or a number from 1".to_owned())
}
