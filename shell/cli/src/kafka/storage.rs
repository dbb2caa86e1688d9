//! kafka-storage. `format` stores what a new cluster starts with. The node writes `meta.properties` on its first start,
//! after the checks that keep a replaced disk from voting with an empty log.
//!
//! `format` writes `.vltava_bootstrap.properties`, with mode 0600, to each log directory. Until the node's first start,
//! Apache Kafka cannot use the directory, and `format` without `--ignore-formatted` replaces the earlier choice.
//! Without `--ignore-formatted`, it also declares the cluster new, so that a majority of the voters can found it.
//! `format` and `info` need only the node's id, roles, listeners, quorum and directories. Any other problem, such as a
//! key store that does not exist yet, is a warning.
//!
//! `--add-scram` stores only salted keys, and `@FILE` reads arguments from a file, one per line. The directory ids of
//! `--initial-controllers` are not used: each node generates its own. `--feature` takes `metadata.version`,
//! `transaction.version`, `eligible.leader.replicas.version`, `group.version`, `share.version` and `streams.version`.
//!
//! A directory that Kafka's own tool formatted, and that Kafka never started on, keeps its cluster id, voters and
//! users. It starts at Vltava's feature levels, whatever `--release-version` was.

use super::releases::{self, LATEST, METADATA_VERSION, default_levels, feature_level, metadata_version, release_level};
use server::config::{
    BOOTSTRAP_FILE, Config, FORMATTED, Options, StorageConfig, hash_scram_users, stands_for_variables,
};
use server::setting;
use server::{MetaProperties, read_meta_properties};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Properties, Syntax, Tool};
use terminal::kafka::output::{joined, say};
use terminal::kafka::random_uuid;
use terminal::notice;
use terminal::output::write_out;
use vltava_client::{Uuid, addresses, read_properties};

const QUORUM_OPTIONS: &str = "standalone no-initial-controllers initial-controllers";
const CLUSTER_ID: &str = "vltava.cluster.id";
const VOTERS: &str = "controller.quorum.voters";
/// 3.9-IV0, the first release with `kraft.version` 1, which every new cluster has.
const OLDEST_RELEASE: i16 = 21;

pub const TOOL: Tool = Tool {
    name: "kafka-storage",
    about: "Format and inspect log directories",
    syntax: Syntax::Argparse,
    actions: "info format version-mapping feature-dependencies random-uuid",
    options: "config|c= cluster-id|t= add-scram|S+ ignore-formatted|g release-version|r= feature|f+ standalone|s \
        no-initial-controllers|N initial-controllers|I=",
    rules: &[
        Needs("cluster-id add-scram ignore-formatted", "format"),
        Needs(QUORUM_OPTIONS, "format"),
        AtMostOne(QUORUM_OPTIONS),
        Needs("config", "format info"),
        Needs("release-version", "format version-mapping"),
        Needs("feature", "format feature-dependencies"),
        Needs("feature-dependencies", "feature"),
    ],
    run: |given| match given.action() {
        "random-uuid" => say(random_uuid()?.to_string()),
        "version-mapping" => releases::version_mapping(given),
        "feature-dependencies" => releases::feature_dependencies(given),
        action => {
            let config = read_config(given.need("config")?)?;
            if action == "info" { info(&config) } else { format(given, &config) }
        }
    },
};

fn read_config(path: &str) -> Result<StorageConfig, CliError> {
    let mut environment = vltava_client::sources::environment();
    // Kafka's tool does not read the variables of a container image.
    if !stands_for_variables(Path::new(path)) {
        environment.retain(|(name, _)| name != "VLTAVA_KAFKA_ENV");
    }
    let options = Options { config: Some(path.into()), ..Options::default() };
    let config =
        StorageConfig::read(&options, &environment).map_err(|problems| CliError::failed(problems.join("\n")))?;
    for problem in Config::read(&options, &environment).err().unwrap_or_default() {
        notice!("warning: fix this before the node starts: {problem}");
    }
    Ok(config)
}

/// Replaces each `@FILE` with the file's lines, which keeps passwords out of the process list.
pub fn expand_files(words: &[String]) -> Result<Vec<String>, CliError> {
    let mut expanded = Vec::new();
    for word in words {
        match word.strip_prefix('@').map(fs::read_to_string) {
            None => expanded.push(word.clone()),
            Some(Ok(text)) => expanded.extend(text.lines().map(ToOwned::to_owned)),
            Some(Err(error)) => return Err(CliError::usage(format!("cannot read the arguments in {word}: {error}"))),
        }
    }
    Ok(expanded)
}

/// What `meta.properties` says, or will say after the first start. `None` if the directory is not formatted.
fn identity(directory: &Path, config: &StorageConfig) -> Result<Option<MetaProperties>, String> {
    if let Some(meta) = read_meta_properties(directory)? {
        return Ok(Some(meta));
    }
    let path = directory.join(BOOTSTRAP_FILE);
    if !path.try_exists().map_err(|error| format!("{}: {error}", path.display()))? {
        return Ok(None);
    }
    let stored = Properties::from_iter(read_properties(&path).map_err(|error| error.to_string())?);
    Ok(stored.get(CLUSTER_ID).map(|id| MetaProperties::new(id, config.settings.node_id())))
}

fn info(config: &StorageConfig) -> Result<(), CliError> {
    let (mut found, mut problems, mut first) = (Vec::new(), Vec::new(), None::<MetaProperties>);
    for directory in BTreeSet::from_iter(&config.data_dirs) {
        let path = directory.display();
        if !directory.is_dir() {
            problems
                .push(format!("{path} {}", if directory.exists() { "is not a directory" } else { "does not exist" }));
            continue;
        }
        found.push(path.to_string());
        match (identity(directory, config), &first) {
            (Err(why), _) => problems.push(format!("Error loading {why}")),
            (Ok(None), _) => problems.push(format!("{path} is not formatted.")),
            (Ok(meta), None) => first = meta,
            (Ok(Some(meta)), Some(first)) => {
                let ids =
                    [("cluster", meta.cluster_id() != first.cluster_id()), ("node", meta.node_id() != first.node_id())];
                let kind = ids.into_iter().find_map(|(kind, differs)| differs.then_some(kind));
                problems.extend(kind.map(|kind| format!("Mismatched {kind} IDs between storage directories.")));
            }
        }
    }
    let section = |[one, many]: [&str; 2], lines: &[String]| match lines.len() {
        0 => Ok(()),
        count => write_out(format!("Found {}:\n  {}\n\n", if count == 1 { one } else { many }, lines.join("\n  "))),
    };
    section(["log directory", "log directories"], &found)?;
    if let Some(meta) = first {
        let fields =
            joined(BTreeMap::from_iter(meta.entries()).iter().map(|(name, value)| format!("{name}={value}")), ", ");
        write_out(format!("Found metadata: {{{fields}}}\n\n"))?;
    }
    section(["problem", "problems"], &problems)?;
    if problems.is_empty() {
        Ok(())
    } else {
        Err(CliError::failed("not all log directories are formatted for this node"))
    }
}

fn format(given: &Arguments, config: &StorageConfig) -> Result<(), CliError> {
    let cluster_id = given.need("cluster-id")?;
    if cluster_id.is_empty() || cluster_id.len() > 255 || !cluster_id.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(given.usage(
            "--cluster-id must be 1 to 255 printable characters; generate one with `kafka-storage random-uuid`",
        ));
    }
    let voters = initial_voters(given, config)?;
    let users = scram_users(given)?;
    let empty = unformatted(given, config, cluster_id)?;
    if empty.is_empty() {
        // Kafka's exact text: scripts parse this output.
        return say("All of the log directories are already formatted.");
    }
    let levels = feature_levels(given)?;
    let mut settings = vec![(CLUSTER_ID, cluster_id.to_owned()), ("vltava.initial.scram.users", users)];
    if given.has("release-version") || given.has("feature") {
        settings.push((
            "vltava.initial.features",
            joined(levels.iter().map(|(name, level)| format!("{name}={level}")), ","),
        ));
    }
    settings.push((VOTERS, joined(voters.iter().map(|(id, address)| format!("{id}@{address}")), ",")));
    settings.retain(|(_, value)| !value.is_empty());
    for directory in empty {
        let kind = match config.data_dirs.first().is_some_and(|first| first == directory) {
            false => "data",
            true if voters.is_empty() => "metadata",
            true if voters.contains_key(&config.settings.node_id().0) => "dynamic metadata voter",
            true => "dynamic metadata",
        };
        let (path, release) = (directory.display(), metadata_version(levels[METADATA_VERSION]));
        // Scripts pass this option to format before every start, which says nothing about the cluster.
        let declare_new =
            || if given.has("ignore-formatted") { Ok(()) } else { fs::write(directory.join(FORMATTED), "") };
        let stored = store(directory, &settings).and_then(|()| declare_new());
        stored.map_err(|error| CliError::failed(format!("cannot format {path}: {error}")))?;
        say(format!("Formatting {kind} directory {path} with {METADATA_VERSION} {release}."))?;
    }
    Ok(())
}

/// The users of `--add-scram`, with salted keys instead of passwords.
pub fn scram_users(given: &Arguments) -> Result<String, CliError> {
    let users = hash_scram_users(&joined(given.all("add-scram").map(str::trim), ";"));
    users.map_err(|why| given.usage(format!("--add-scram: {why}")))
}

fn unformatted<'a>(given: &Arguments, config: &'a StorageConfig, cluster_id: &str) -> Result<Vec<&'a Path>, CliError> {
    let mut empty = Vec::new();
    for directory in &config.data_dirs {
        // Scripts that look for meta.properties format again if the first start has failed.
        let meta =
            if given.has("ignore-formatted") { identity(directory, config) } else { read_meta_properties(directory) };
        let Some(meta) = meta.map_err(CliError::failed)? else {
            empty.push(directory.as_path());
            continue;
        };
        let path = directory.display();
        let (node, stored_node) = (config.settings.node_id().to_string(), meta.node_id().map(|id| id.to_string()));
        for (name, expected, found) in
            [("cluster.id", cluster_id, meta.cluster_id()), ("node.id", &node, stored_node.as_deref())]
        {
            if let Some(found) =
                found.filter(|found| *found != expected && server::restore::rehearsal_source(found) != Some(expected))
            {
                return Err(CliError::failed(format!(
                    "Invalid {name} in: {path}. Expected {expected}, but read {found}"
                )));
            }
        }
        if !given.has("ignore-formatted") {
            // Kafka's exact text: init scripts match it.
            return Err(CliError::failed(format!(
                "Log directory {path} is already formatted. Use --ignore-formatted to ignore this directory and format the others."
            )));
        }
    }
    Ok(empty)
}

/// The addresses of a dynamic quorum's first voters, by id.
fn initial_voters(given: &Arguments, config: &StorageConfig) -> Result<BTreeMap<i32, String>, CliError> {
    // From the file, because `config` includes what an earlier `format` has stored.
    let has_variables = stands_for_variables(Path::new(given.need("config")?));
    let variable = std::env::var("KAFKA_CONTROLLER_QUORUM_VOTERS").ok().filter(|_| has_variables);
    let voters = given.properties_file("config")?.remove(VOTERS).or(variable);
    let is_static = voters.is_some_and(|voters| !voters.trim().is_empty());
    let is_controller = config.settings.get(setting!("process.roles")).iter().any(|role| *role == "controller");
    match given.among(QUORUM_OPTIONS).next() {
        None if is_controller && !is_static => Err(given
            .usage(format!("without {VOTERS}, give --standalone, --initial-controllers or --no-initial-controllers"))),
        None | Some("no-initial-controllers") => Ok(BTreeMap::new()),
        Some(option) if is_static => {
            Err(given.usage(format!("--{option} cannot be used with {VOTERS}: remove one of them")))
        }
        Some("standalone") => {
            let address = controller_address(config).filter(|_| is_controller);
            let address =
                address.ok_or_else(|| given.usage("--standalone needs a controller with a controller listener"))?;
            Ok(BTreeMap::from([(config.settings.node_id().0, address)]))
        }
        Some(option) => {
            let entries = given.list(option);
            let voters: BTreeMap<i32, String> = entries.iter().copied().filter_map(dynamic_voter).collect();
            if voters.len() < entries.len().max(1) {
                return Err(given.usage("--initial-controllers must list ID@HOST:PORT:DIRECTORY_ID, each id once"));
            }
            notice!("note: each controller generates its own directory id on its first start");
            Ok(voters)
        }
    }
}

fn dynamic_voter(entry: &str) -> Option<(i32, String)> {
    let (id, rest) = entry.split_once('@')?;
    let (address, directory) = rest.rsplit_once(':')?;
    Uuid::parse(directory).and(addresses(address).ok())?;
    Some((id.parse().ok().filter(|id| *id >= 0)?, address.to_owned()))
}

fn controller_address(config: &StorageConfig) -> Option<String> {
    let name = config.settings.get(setting!("controller.listener.names")).first()?;
    let entries =
        [setting!("advertised.listeners"), setting!("listeners")].into_iter().flat_map(|it| config.settings.get(it));
    let (_, address) =
        entries.filter_map(|entry| entry.split_once("://")).find(|(known, _)| known.eq_ignore_ascii_case(name))?;
    let (host, port) = address.rsplit_once(':')?;
    Some(format!("{}:{port}", if ["", "0.0.0.0", "[::]"].contains(&host) { "localhost" } else { host }))
}

/// The levels of the features that a new cluster can choose.
fn feature_levels(given: &Arguments) -> Result<BTreeMap<&str, i16>, CliError> {
    let mut named: BTreeMap<&str, i16> = given.all("feature").map(feature_level).collect::<Result<_, _>>()?;
    let release = match (given.one("release-version"), named.remove(METADATA_VERSION)) {
        (Some(_), Some(_)) => {
            return Err(given.usage("--release-version cannot be used with --feature metadata.version"));
        }
        (Some(release), None) => release_level(release)?,
        (None, level) => level.unwrap_or(releases::DEFAULT),
    };
    if !(OLDEST_RELEASE..=LATEST).contains(&release) {
        let [oldest, latest] = [OLDEST_RELEASE, LATEST].map(metadata_version);
        return Err(
            given.usage(format!("a new cluster has a dynamic quorum and needs a release from {oldest} to {latest}"))
        );
    }
    let mut levels = BTreeMap::from([(METADATA_VERSION, release)]);
    for ((name, default), (_, latest)) in default_levels(release).zip(default_levels(LATEST)) {
        let (lowest, highest) = match name {
            "kraft.version" => (1, 1),
            releases::ELIGIBLE_REPLICAS => (0, i16::from(release >= releases::ELIGIBLE_REPLICAS_SINCE)),
            _ => (0, latest),
        };
        let level = named.remove(name).unwrap_or(default.min(highest));
        if !(lowest..=highest).contains(&level) {
            return Err(given.usage(format!(
                "--feature {name}={level}: a new cluster at this release supports only level {}",
                joined(lowest..=highest, " or ")
            )));
        }
        if highest > lowest || name == releases::ELIGIBLE_REPLICAS {
            levels.insert(name, level);
        }
    }
    named.keys().next().map_or(Ok(levels), |name| Err(given.usage(format!("unknown feature {name}"))))
}

/// Writes the file atomically and for its owner only: it holds SCRAM keys.
fn store(directory: &Path, settings: &[(&str, String)]) -> std::io::Result<()> {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    fs::create_dir_all(directory)?;
    let temporary = directory.join(format!("{BOOTSTRAP_FILE}.tmp"));
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    for (name, value) in settings {
        writeln!(file, "{name}={}", value.encode_utf16().map(escape).collect::<String>())?;
    }
    file.sync_all()?;
    fs::rename(temporary, directory.join(BOOTSTRAP_FILE))?;
    File::open(directory)?.sync_all()
}
