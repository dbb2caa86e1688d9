//! `vltava apply`, `diff` and `export`: manage a cluster's resources with YAML manifests.

use clap::Args;
use manifest::{Allowance, Caller, Cluster, Manifest, Options, Plan, Section, Selector};
use serde_json::json;
use std::path::{Path, PathBuf};
use terminal::error::CliError;
use terminal::guard::Effect;
use terminal::output::some;
use terminal::schema_registry::{self, URL_HELP};
use terminal::session::{Connection, DryRun, Session};
use terminal::table::count;
use vltava_client::stores::Jaas;

/// One request may create hundreds of topics.
const TIMEOUT_SECONDS: u64 = 30;
const EXIT_DIFFERENT: i32 = 6;
const EXIT_REFUSED: i32 = 7;

/// Make the cluster match a YAML manifest.
///
/// A manifest declares topics, ACLs, quotas, users, schemas and cluster defaults; `vltava export` prints one. Nothing is
/// deleted without --prune, and nothing changes if any change is refused. After an interruption, run it again.
/// It waits until the cluster shows the result, and exits with 5 if it cannot read that, as after a lockout.
///
/// In a manifest, names are always text, even `no` or `010`. In an ACL, a trailing `*` makes a prefix, unless you write
/// `{exact: NAME}`. Anchors, `<<` and several documents work, and top-level keys that start with `x-` are ignored.
/// Internal topics, replication throttles, sensitive settings, and the settings of groups and of single brokers are not
/// managed.
///
/// Fewer partitions, an incompatible schema and a denial that can match nothing are always refused. So is another
/// replication factor: run `vltava topic set-replication-factor` first.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  echo 'topics: {canals: {partitions: 3}}' | vltava apply -
  echo 'topics: {canals: {partitions: 6}}' | vltava apply - \\
    --allow repartition:canals")]
pub struct Apply {
    #[command(flatten)]
    input: Input,
    /// Also set the passwords of existing users, which cannot be compared
    #[arg(long)]
    reset_passwords: bool,
    #[command(flatten)]
    mode: DryRun,
    #[command(flatten)]
    target: Target,
}

/// Show what `apply` would change.
///
/// It only reads, and needs no passwords. Exits with 0 if nothing would change, 6 if something would, and 7 if `apply` would
/// refuse a change. `apply --dry-run` also has the cluster validate the changes.
#[derive(Debug, Args)]
pub struct Diff {
    #[command(flatten)]
    input: Input,
    #[command(flatten)]
    target: Target,
}

/// Print the cluster's resources as a YAML manifest.
///
/// It contains no records, group offsets, passwords or internal topics. To export records, use `vltava consume`.
///
/// Each schema has its id and version, which `apply` preserves. Remove both to let the registry choose. Soft-deleted
/// versions are not exported. Without --partial, the command fails if the manifest would lack a sensitive setting, a
/// subject with metadata or rules, or resources that ACLs hide.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava export > cluster.yaml
  vltava export --only 'topics:orders.*' --only acls:User:alice")]
pub struct Export {
    /// Only these defaults, topics, users, acls, quotas or schemas; NAME may end in `*`; may be repeated
    #[arg(long, value_name = "SECTION[:NAME]")]
    only: Vec<Selector>,
    /// Warn instead of failing if resources are hidden by ACLs or cannot be expressed
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Input {
    /// Manifest files, or directories of .yaml and .yml files; `-` is standard input
    #[arg(value_name = "PATH", required_unless_present = "file")]
    paths: Vec<PathBuf>,
    /// The same as PATH, as in kubectl
    #[arg(short, long, value_name = "PATH", hide = true)]
    file: Vec<PathBuf>,
    /// Delete undeclared defaults, topics, config (of declared topics), users, acls, quotas or schemas. NAME may end in `*`,
    /// and is the principal for acls; may be repeated
    ///
    /// The section must be present in the manifest, and every file must end with the line `...`, which shows that it is
    /// not truncated.
    #[arg(long, value_name = "SECTION[:NAME]")]
    prune: Vec<Selector>,
    /// Accept a risk: delete, data-loss, repartition, durability, unprotect, exposure, lockout or import. NAME may end in
    /// `*`, and is required for delete; may be repeated
    ///
    /// delete: deleting a topic, user or subject.
    ///
    /// data-loss: a lower retention or compaction lag, or a new cleanup policy, also through a default; disabling
    /// tiering.
    ///
    /// repartition: more partitions, which moves keys.
    ///
    /// durability: a lower min.insync.replicas, unclean elections, rarer flushes, no backup, or a shorter deletion
    /// grace.
    ///
    /// unprotect: turning off deletion protection, also that of internal topics.
    ///
    /// exposure: allowing `User:*` or `User:ANONYMOUS`, removing a denial, or removing a resource's last ACL under
    /// allow.everyone.if.no.acl.found.
    ///
    /// lockout: removing permissions or changing credentials that the caller or the nodes need.
    ///
    /// import: adding a version with an id to an existing subject, which skips the compatibility check.
    ///
    /// A removed setting counts as the worst value, because each broker then uses its own. Apache Kafka hides
    /// super.users and allow.everyone.if.no.acl.found, so there lockout and exposure can be false alarms.
    #[arg(long, value_name = "RISK[:NAME]")]
    allow: Vec<Allowance>,
}

#[derive(Debug, Args)]
struct Target {
    #[arg(long, value_name = "URL", help = URL_HELP)]
    schema_registry: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

impl Apply {
    pub fn run(self) -> Result<(), CliError> {
        let (manifest, options) = self.input.read()?;
        let options = Options { resets_passwords: self.reset_passwords, ..options };
        self.target.connection().run(async |session| {
            let cluster = self.target.cluster(session, manifest.needs_registry(&options)).await?;
            let plan = cluster.plan(&manifest, &options).await?;
            if !session.connection.json {
                // A reader that exits early must not end the command with success before it has changed anything.
                terminal::output::write_through(plan.to_string().as_bytes())?;
            }
            let result = self.execute(session, &cluster, &plan, &manifest, &options).await;
            let mut json = plan.json();
            json["applied"] = (result.is_ok() && !self.mode.dry_run).into();
            let verb = if self.mode.dry_run { "would apply" } else { "applied" };
            session.print(|| json, || if result.is_ok() { summary(verb, &plan, &cluster) } else { String::new() })?;
            result
        })
    }

    async fn execute(
        &self,
        session: &Session,
        cluster: &Cluster,
        plan: &Plan,
        manifest: &Manifest,
        options: &Options,
    ) -> Result<(), CliError> {
        let with = |outcome: &'static str| move |error: CliError| error.map_message(|why| format!("{why}; {outcome}"));
        cluster.validate(plan).await.map_err(with("nothing was changed"))?;
        if self.mode.dry_run || plan.is_empty() {
            return Ok(());
        }
        session.connection.admit("`apply`", Effect::Destructive)?;
        cluster.execute(plan).await.map_err(with("the plan may be partly applied, and the next run continues it"))?;
        cluster.verify(manifest, options).await.map_err(with("all changes were accepted"))
    }
}

impl Diff {
    pub fn run(self) -> Result<(), CliError> {
        let (manifest, options) = self.input.read()?;
        let plan = self.target.connection().query(async |session| {
            let cluster = self.target.cluster(session, manifest.needs_registry(&options)).await?;
            let plan = cluster.plan(&manifest, &options).await?;
            let text = match session.connection.json {
                true => terminal::table::printable_lines(&format!("{}\n", plan.json())),
                false => format!("{plan}{}", summary("planned", &plan, &cluster)),
            };
            // `write_out` would exit with 0, which means no difference, if the pipe is closed.
            terminal::output::write_through(text.as_bytes())?;
            Ok(plan)
        })?;
        if plan.is_empty() {
            return Ok(());
        }
        std::process::exit(if plan.refusals().is_empty() { EXIT_DIFFERENT } else { EXIT_REFUSED })
    }
}

fn summary(verb: &str, plan: &Plan, cluster: &Cluster) -> String {
    let changes =
        if plan.is_empty() { "no changes".to_owned() } else { format!("{verb} {}", count(plan.len(), "change")) };
    format!("{changes} to the cluster at {}\n", cluster.bootstrap)
}

impl Export {
    pub fn run(self) -> Result<(), CliError> {
        let names = |section| self.only.iter().any(|it| it.kind == section);
        if names(Section::Config) {
            return Err(CliError::usage("a topic's config is exported with it: use --only topics"));
        }
        self.target.connection().run(async |session| {
            let mut cluster = self.target.cluster(session, names(Section::Schemas)).await?;
            if self.only.is_empty() && cluster.registry.is_none() && cluster.may_store_schemas().await? {
                cluster.registry = Some(schema_registry::of_cluster(session).await?);
            }
            let manifest::Export { manifest, omitted } = cluster.export(&self.only).await?;
            if !omitted.is_empty() && !self.partial {
                let omitted = some(omitted.into_iter());
                return Err(CliError::failed(format!("the export would lack {omitted}: use --partial to accept that")));
            }
            for what in &omitted {
                session.warn(&format!("the export lacks {what}"));
            }
            let text = manifest::render(&manifest);
            if let Err(why) = manifest::parse(Path::new("export"), &text) {
                session.warn(&format!("edit the export before you apply it: {why}"));
            }
            session.print(|| json!({ "manifest": text, "omitted": omitted }), || text.clone())
        })
    }
}

impl Input {
    fn read(&self) -> Result<(Manifest, Options), CliError> {
        let options = Options { prune: self.prune.clone(), allow: self.allow.clone(), resets_passwords: false };
        Ok((manifest::load(&[&self.paths[..], &self.file].concat())?, options))
    }
}

impl Target {
    fn connection(&self) -> Connection {
        let mut connection = self.connection.clone();
        connection.timeout.get_or_insert(TIMEOUT_SECONDS);
        connection
    }

    async fn cluster(&self, session: &Session, needs_registry: bool) -> Result<Cluster, CliError> {
        let connection = &session.connection;
        let registry = match schema_registry::named(self.schema_registry.as_deref(), connection)? {
            None if needs_registry => Some(schema_registry::of_cluster(session).await?),
            named => named,
        };
        Ok(Cluster {
            client: session.client.clone(),
            bootstrap: connection.bootstrap.clone(),
            registry,
            caller: user(connection).map_or(Caller::Unknown, |user| Caller::Principal(format!("User:{user}").into())),
            node: None,
            timeout: connection.request_timeout(),
        })
    }
}

/// The user of a connection, if its options determine that. No request returns it.
fn user(connection: &Connection) -> Option<String> {
    let option = |name: &str| connection.options.iter().rfind(|it| it.0 == name).map(|it| it.1.trim());
    match option("security.protocol").map(str::to_uppercase).as_deref() {
        None | Some("PLAINTEXT") => return Some("ANONYMOUS".to_owned()),
        Some("SSL") => return None,
        Some(_) => {}
    }
    option("sasl.mechanism").map(str::to_uppercase).filter(|it| it == "PLAIN" || it.starts_with("SCRAM"))?;
    match (option("sasl.username"), option("sasl.jaas.config")) {
        (Some(user), None) => Some(user.to_owned()),
        (None, Some(jaas)) => {
            let mut options = Jaas::parse(jaas, "").ok()?.options;
            options.remove("username").filter(|_| !options.contains_key("tokenauth"))
        }
        _ => None,
    }
}
