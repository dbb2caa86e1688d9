//! `vltava doctor`: probes every advertised address as a client would, and checks the health of the cluster.

mod bundle;
mod health;
mod probe;
mod report;
mod survey;
mod workload;

use bundle::{Bundle, Contents};
use clap::Args;
use operations::diagnosis::{Evidence, diagnose};
use std::cell::RefCell;
use std::path::PathBuf;
use std::time::Duration;
use terminal::error::CliError;
use terminal::session::Connection;
use terminal::table::count_as;

/// The maximum timeout of a probe.
const PROBE_SECONDS_MAX: u64 = 5;

/// Diagnose client connectivity and cluster health.
///
/// Fetches the advertised broker addresses and checks each one: DNS, TCP, the Kafka protocol and the broker's identity.
/// Then checks the quorum, disks, partitions, consumer groups and transactions, and names clients that misbehave.
///
/// The archive of --bundle is readable only by you, and must not exist yet. It needs no access to the HTTP ports, and
/// reaches dedicated controllers through a broker. The command then exits with 0 if at least one node is in it. Nodes
/// that are unreachable or run Kafka are listed as missing in summary.txt.
///
/// For each node, it has the settings, /health, /metrics and the last 256 KiB of the log. Only numbers, fixed choices
/// and harmless texts among the settings have their values, and URLs lose their credentials and queries. Metrics that
/// clients pushed are left out, and above 4 MiB those of partitions.
///
/// Without an authorizer, every client may request the archive. A node that has vltava.http.password and no authorizer
/// therefore withholds its health, metrics and log.
#[derive(Debug, Args)]
#[command(after_help = "Connectivity is tested from this machine, so run it where the clients run.

Examples:
  vltava doctor --bootstrap kafka.example.com:9092
  vltava doctor --json
  vltava doctor --bundle")]
pub struct Doctor {
    /// Also write an archive for a bug report, with each node's version, settings, health, metrics and recent log lines, and
    /// without secrets or records [default: vltava-bundle-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    bundle: Option<Option<PathBuf>>,
    #[command(flatten)]
    connection: Connection,
}

impl Doctor {
    pub fn run(mut self) -> Result<(), CliError> {
        self.connection.gather()?;
        let config = self.connection.config("vltava-doctor", 1000, self.connection.options.clone());
        let config =
            config.map_err(|error| CliError::of("reading client properties", &self.connection.bootstrap, &error))?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(self.examine(config.options.bootstrap))
    }

    async fn examine(self, addresses: Vec<(String, u16)>) -> Result<(), CliError> {
        let Doctor { bundle, connection } = self;
        let time_limit = Duration::from_secs(connection.timeout.unwrap_or(u64::MAX).min(PROBE_SECONDS_MAX));
        let bundle = bundle.map(Bundle::create).transpose()?;
        let mut protocols = connection.options.iter().filter(|(name, _)| name == "security.protocol");
        let is_plaintext = protocols.all(|(_, value)| value.eq_ignore_ascii_case("PLAINTEXT"));
        let mut evidence = Evidence { is_plaintext, ..Evidence::default() };
        let prober = probe::Prober { connection: &connection, time_limit, reached: RefCell::default() };
        match Box::pin(survey::gather(&prober, &addresses, &mut evidence)).await {
            // A bundle matters most when the cluster fails.
            Err(error) if bundle.is_some() => evidence.failure = Some(error.message),
            gathered => gathered?,
        }
        let findings = diagnose(&evidence);
        let (mut text, mut json) = (report::text(&evidence, &findings), report::json(&evidence, &findings));
        let problems = findings.iter().filter(|finding| finding.is_problem).count();
        let mut failure = (problems > 0).then(|| count_as(problems, ["problem was found", "problems were found"]));
        if let Some(mut bundle) = bundle {
            let contents = Contents::gather(&connection, &evidence, time_limit).await;
            bundle.write(&text, &contents)?;
            text += &bundle.text(&contents);
            json["bundle"] = bundle.json(&contents);
            // Problems are expected in a bug report.
            failure = contents.is_empty().then(|| "no node sent its diagnostics".to_owned());
        }
        terminal::output::print(connection.json, || json, || text)?;
        failure.map_or(Ok(()), |message| Err(CliError::failed(message)))
    }
}
