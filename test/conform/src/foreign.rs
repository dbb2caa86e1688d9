//! Installs the third-party clients into `target/foreign`, at the versions pinned in `clients/`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

const POM: &str = "clients/pom.xml";
const PARENT_POM: &str = "clients/parent-pom.xml";
/// 3.9 is the last release line that supports ZooKeeper.
const KAFKA3_VERSION: &str = "3.9.1";
const KAFKA40_VERSION: &str = "4.0.1";
/// The second oracle, beside the version in `clients/pom.xml`.
pub const KAFKA44_VERSION: &str = "4.4.0";
const FLINK_VERSION: &str = "2.0.0";
const MINIO_PACKAGE: &str = "clients/minio.txt";
/// The version in [`PARENT_POM`].
const SLF4J_VERSION: &str = "2.0.20";

/// The directory of the installed clients.
fn cache() -> PathBuf {
    vltava_process::build_directory().with_file_name("foreign")
}

#[must_use]
pub fn python() -> PathBuf {
    cache().join("venv/bin/python")
}

/// What `java -cp` needs: the cases' classes, then the clients and tools.
#[must_use]
pub fn classpath() -> String {
    classpath_with(&format!("{}/*", cache().join("java/jars").display()))
}

/// The cases' classes with the jars of another Kafka version.
#[must_use]
pub fn classpath_with(jars: &str) -> String {
    format!("{}:{jars}", cache().join("java/classes").display())
}

/// Installs the missing clients. The error names the missing prerequisite and how to install it.
pub fn install() -> Result<(), String> {
    let _lock = lock()?;
    kcat()?;
    once("python", &["clients/requirements.txt"], install_python)?;
    once("jars", &[POM, PARENT_POM], install_jars)?;
    let sources = java_sources()?;
    once("classes", &sources.iter().map(String::as_str).collect::<Vec<_>>(), || compile(&sources))
}

/// Installs Apache Kafka and its tools alone.
pub fn install_kafka() -> Result<(), String> {
    let _lock = lock()?;
    once("jars", &[POM, PARENT_POM], install_jars)
}

/// Installs a Kafka that supports ZooKeeper, and returns its classpath.
pub fn install_kafka3() -> Result<String, String> {
    // It brings a logging binding. With a second one, directory order would decide whether a drill sees its errors.
    install_version(POM, KAFKA3_VERSION, "slf4j-nop")
}

/// Installs Kafka 4.0's broker, and returns its classpath.
pub fn install_kafka40() -> Result<String, String> {
    install_version("clients/broker-pom.xml", KAFKA40_VERSION, "")
}

/// Installs a logger that writes to standard error, and returns its classpath. Kafka's own jars are installed without one.
pub fn install_logger() -> Result<String, String> {
    // A distribution of Kafka has the API of SLF4J 1.7, which would ignore this binding.
    let api = install_jar("org.slf4j", "slf4j-api", SLF4J_VERSION)?;
    let binding = install_jar("org.slf4j", "slf4j-simple", SLF4J_VERSION)?;
    Ok(format!("{}:{}", api.display(), binding.display()))
}

/// Installs Confluent's registry client as Flink bundles it, and returns its classpath.
pub fn install_confluent_client() -> Result<String, String> {
    let client = install_jar("org.apache.flink", "flink-sql-avro-confluent-registry", FLINK_VERSION)?;
    let logging = install_jar("org.slf4j", "slf4j-api", SLF4J_VERSION)?;
    Ok(format!("{}:{}", client.display(), logging.display()))
}

fn install_jar(group: &str, artifact: &str, version: &str) -> Result<PathBuf, String> {
    let _lock = lock()?;
    let jar = cache().join(format!("{artifact}-{version}.jar"));
    if !jar.exists() {
        run(Command::new("mvn")
            .args(["--quiet", "--batch-mode", "dependency:copy"])
            .arg(format!("-Dartifact={group}:{artifact}:{version}"))
            .arg(format!("-DoutputDirectory={}", cache().display()))
            .current_dir(cache()))?;
    }
    Ok(jar)
}

/// Installs Kafka 4.4's broker, clients and tools, and returns their classpath.
pub fn install_kafka44() -> Result<String, String> {
    install_version(POM, KAFKA44_VERSION, "")
}

fn install_version(pom: &str, version: &str, excluded_artifacts: &str) -> Result<String, String> {
    let _lock = lock()?;
    let name = format!("kafka-{version}");
    let jars = cache().join(&name);
    let properties = [format!("-Dkafka.version={version}"), format!("-DexcludeArtifactIds={excluded_artifacts}")];
    once(&name, &[pom, PARENT_POM], || copy_jars(pom, &jars, &properties))?;
    Ok(format!("{}/*", jars.display()))
}

/// Installs the MinIO server from conda-forge, and returns its binary.
pub fn install_minio() -> Result<PathBuf, String> {
    let _lock = lock()?;
    let prefix = cache().join("minio");
    once("minio", &[MINIO_PACKAGE], || {
        let _ = fs::remove_dir_all(&prefix);
        let mut micromamba = Command::new("micromamba");
        micromamba.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"]);
        run(micromamba.arg(&prefix).arg("--file").arg(crate::home().join(MINIO_PACKAGE)))
            .map_err(|error| format!("failed to install MinIO, which needs micromamba on the PATH: {error}"))
    })?;
    Ok(prefix.join("bin/minio"))
}

/// Installs only the Python clients.
pub fn install_python_clients() -> Result<(), String> {
    let _lock = lock()?;
    once("python", &["clients/requirements.txt"], install_python)
}

/// The commands of the Go and Node.js clients for TLS listeners, if those languages are installed.
pub fn secured() -> Result<Vec<(&'static str, Command)>, String> {
    let _lock = lock()?;
    let mut programs = Vec::new();
    if let Some(program) = build_go("go-secured", "clients/go")? {
        for name in ["franz", "sarama"] {
            let mut command = Command::new(&program);
            command.arg(name);
            programs.push((name, command));
        }
    }
    if let Some(directory) = install_npm("node", &["secured.js"])? {
        let mut command = Command::new("node");
        command.arg(directory.join("secured.js"));
        programs.push(("kafkajs", command));
    }
    Ok(programs)
}

/// Builds franz-go's cases for the consumer and share protocols. Returns `None` if Go is not installed.
pub fn install_franz_groups() -> Result<Option<PathBuf>, String> {
    let _lock = lock()?;
    build_go("go-groups", "clients/go/groups")
}

/// Builds franz-go's case for the schema registry. Returns `None` if Go is not installed.
pub fn install_franz_registry() -> Result<Option<PathBuf>, String> {
    let _lock = lock()?;
    build_go("go-registry", "clients/go/registry")
}

/// Installs Confluent's registry client for Node.js, and returns its `NODE_PATH`. Returns `None` if npm is not installed.
pub fn install_node_registry() -> Result<Option<PathBuf>, String> {
    let _lock = lock()?;
    Ok(install_npm("node-registry", &[])?.map(|directory| directory.join("node_modules")))
}

/// Builds the manual's Rust example for the schema registry, which is a workspace of its own.
pub fn build_registry_example() -> Result<PathBuf, String> {
    let target = cache().join("rust");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "--locked", "--target-dir"]).arg(&target);
    run(cargo.current_dir(crate::home().join("clients/rust")))?;
    Ok(target.join("debug/registry-example"))
}

/// Copies the package `clients/NAME` with these scripts into the cache, and installs its dependencies there.
fn install_npm(name: &str, scripts: &[&str]) -> Result<Option<PathBuf>, String> {
    if Command::new("npm").arg("--version").output().is_err() {
        return Ok(None);
    }
    let (directory, files) = (cache().join(name), [&["package.json", "package-lock.json"], scripts].concat());
    let inputs = Vec::from_iter(files.iter().map(|file| format!("clients/{name}/{file}")));
    once(name, &Vec::from_iter(inputs.iter().map(String::as_str)), || {
        fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        for (input, file) in inputs.iter().zip(&files) {
            fs::copy(crate::home().join(input), directory.join(file)).map_err(|error| format!("{input}: {error}"))?;
        }
        let options = ["ci", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"];
        run(Command::new("npm").args(options).current_dir(&directory))
    })?;
    Ok(Some(directory))
}

fn build_go(name: &str, package: &str) -> Result<Option<PathBuf>, String> {
    if Command::new("go").arg("version").output().is_err() {
        return Ok(None);
    }
    let program = cache().join(name);
    once(name, &["clients/go/go.mod", "clients/go/go.sum", &format!("{package}/main.go")], || {
        run(Command::new("go").args(["build", "-o"]).arg(&program).current_dir(crate::home().join(package)))
    })?;
    Ok(Some(program))
}

/// Several test binaries may install concurrently.
fn lock() -> Result<File, String> {
    fs::create_dir_all(cache()).map_err(|error| format!("{}: {error}", cache().display()))?;
    let lock = File::create(cache().join("lock")).map_err(|error| format!("the cache's lock: {error}"))?;
    lock.lock().map_err(|error| format!("the cache's lock: {error}"))?;
    Ok(lock)
}

fn kcat() -> Result<(), String> {
    run(Command::new("kcat").arg("-V")).map_err(|_| "kcat is not installed: apt-get install kcat".to_owned())
}

fn install_python() -> Result<(), String> {
    let venv = cache().join("venv");
    let _ = fs::remove_dir_all(&venv);
    run(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
    let requirements = crate::home().join("clients/requirements.txt");
    run(Command::new(python()).args(["-m", "pip", "install", "--quiet", "--requirement"]).arg(requirements))
}

fn install_jars() -> Result<(), String> {
    copy_jars(POM, &cache().join("java/jars"), &[])
}

fn copy_jars(pom: &str, jars: &Path, properties: &[String]) -> Result<(), String> {
    let _ = fs::remove_dir_all(jars);
    run(Command::new("mvn")
        .args(["--quiet", "--batch-mode", "--file"])
        .arg(crate::home().join(pom))
        .args(["validate", "dependency:copy-dependencies"])
        .args(properties)
        .arg(format!("-DoutputDirectory={}", jars.display())))
}

fn java_sources() -> Result<Vec<String>, String> {
    let directory = crate::home().join("cases/java");
    let entries = fs::read_dir(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    let names = entries.filter_map(Result::ok).map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut sources: Vec<String> =
        names.filter(|name| name.ends_with(".java")).map(|name| format!("cases/java/{name}")).collect();
    sources.sort();
    Ok(sources)
}

fn compile(sources: &[String]) -> Result<(), String> {
    let classes = cache().join("java/classes");
    let _ = fs::remove_dir_all(&classes);
    let mut javac = Command::new("javac");
    javac.args(["-Xlint:all,-processing", "-cp", &classpath(), "-d"]).arg(classes).current_dir(crate::home());
    run(javac.args(sources))
}

/// Calls `make`, unless it has already run for these input files.
fn once(name: &str, inputs: &[&str], make: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    let mut wanted = String::new();
    for input in inputs {
        let path = crate::home().join(input);
        wanted += &fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    let stamp = cache().join(format!("{name}.stamp"));
    if fs::read_to_string(&stamp).is_ok_and(|done| done == wanted) {
        return Ok(());
    }
    println!("installing {name} into {}", cache().display());
    make()?;
    write(&stamp, &wanted)
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}

pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| format!("cannot start {command:?}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = [output.stdout, output.stderr].concat();
    Err(format!("{command:?} exited with {}:\n{}", output.status, String::from_utf8_lossy(&printed)))
}
