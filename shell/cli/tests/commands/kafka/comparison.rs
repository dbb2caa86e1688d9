//! Runs the commands in `cases/` with Vltava's tools or with Kafka's, each on a fresh cluster, and compares output,
//! success and effect with the recorded ones. See `README.md`.

use super::java::{CLASSES, Jvm};
use super::script::{Step, parse};
use super::state::{Observer, State, batches};
use crate::streams_member::StreamsMember;
use crate::world::{TIMEOUT_MAX, World, words};
use regex_lite::Regex;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use vltava_client::{Client, Producer, ProducerOptions, ProducerRecord};
use vltava_process::{binary, without_settings};

macro_rules! scripts {
    ($($name:ident)*) => {
        const SCRIPTS: &[&str] = &[$(stringify!($name)),*];
        $(#[test]
        fn $name() {
            let mismatches = compare(stringify!($name), None);
            assert!(mismatches.is_empty(), "{mismatches}");
        })*
    };
}

// Kafka's transaction tool never closes its client, so it runs last.
scripts!(topics offsets configs acls producer consumer groups group_types share_groups share_consumer streams_groups perf features storage cluster reassign transactions);

#[test]
#[ignore = "runs Kafka's tools, which need a JDK and Kafka's jars"]
fn kafkas_tools_behave_as_recorded() {
    let (mut jvm, only) = (Jvm::new(), std::env::var("TOOL_CASES").ok());
    let is_selected = |name: &str| only.as_ref().is_none_or(|only| only.split(',').any(|one| one == name));
    if is_selected("options") {
        let options: String = CLASSES.iter().map(|(tool, _)| options_in_help(&mut jvm, tool)).collect();
        expect_test::expect_file![path("options")].assert_eq(&options);
    }
    let mismatches: String =
        SCRIPTS.iter().filter(|name| is_selected(name)).map(|name| compare(name, Some(&mut jvm))).collect();
    assert!(mismatches.is_empty(), "{mismatches}");
}

/// `COMMAND: OPTIONS`, and such a line for each subcommand.
fn options_in_help(jvm: &mut Jvm, command: &str) -> String {
    let outcome = jvm.run(&words(&format!("{command} --help")), "");
    let help = outcome.stdout + &outcome.stderr;
    let lines = regex(r"(?m)^(?:  )?(-\S+(?: \S+)*)");
    let names = lines.find_iter(&help).flat_map(|line| line.as_str().split([' ', ',']));
    let option = regex(r"^--?[a-zA-Z][\w.-]*$");
    let options: BTreeSet<&str> = names.filter(|name| option.is_match(name) && !name.ends_with(['.', '-'])).collect();
    assert!(options.contains("--help"), "{command}: {help}");
    let mut text = format!("{command}: {}\n", Vec::from_iter(options).join(" "));
    if help.starts_with("usage:") {
        for subcommand in regex(r"(?m)^    ([a-z][\w-]+)(?:  |$)").captures_iter(&help) {
            text += &options_in_help(jvm, &format!("{command} {}", &subcommand[1]));
        }
    }
    text
}

#[test]
fn every_option_in_kafkas_help_has_a_case() {
    let steps = SCRIPTS.iter().flat_map(|name| parse(&read(name)));
    // A command that fails with both tools does not show that its options are understood.
    let telling = steps.filter(|step| step.difference.is_some() || !step.kafka.iter().any(|line| line == "failed"));
    let commands: Vec<Vec<String>> =
        telling.filter_map(|step| Some(words(&addressed(step.line.strip_prefix("$ ")?)))).collect();
    let mut missing = Vec::new();
    for (command, options) in read("options").lines().filter_map(|line| line.split_once(": ")) {
        for option in options.split(' ') {
            let (wanted, is_generic) =
                (words(&format!("{command} {option}")), ["--help", "-h", "--version", "-v"].contains(&option));
            let has_case = |words: &[String]| commands.iter().any(|case| words.iter().all(|word| case.contains(word)));
            if !(has_case(&wanted) || is_generic && has_case(&words(command)) && run_ours(&wanted, "").succeeded) {
                missing.push(wanted.join(" "));
            }
        }
    }
    assert!(missing.is_empty(), "no case for:\n{}", missing.join("\n"));
}

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/commands/kafka/cases/{name}.txt"))
}

fn read(name: &str) -> String {
    std::fs::read_to_string(path(name)).expect("the file exists")
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// Only Kafka's tools can rewrite Kafka's part of a case.
fn compare(name: &str, mut jvm: Option<&mut Jvm>) -> String {
    let (mut steps, is_update) = (parse(&read(name)), std::env::var_os("UPDATE_EXPECT").is_some());
    let (mut cluster, mut mismatches) = (ScriptRunner::start(&steps), String::new());
    for step in &mut steps {
        if let Some(directive) = step.line.strip_prefix("@ ") {
            cluster.set_up(directive);
        }
        if !step.line.starts_with('$') {
            continue;
        }
        let (actual, outcome) = cluster.run(step, jvm.as_deref_mut());
        let ours = step.difference.as_ref().filter(|_| jvm.is_none()).map(|(_, lines)| lines);
        if ours.is_some() && step.agree(&actual, &step.kafka) {
            mismatches += &format!("{}\nno longer differs from Kafka\n\n", step.line);
        } else if !step.agree(&actual, ours.unwrap_or(&step.kafka)) {
            match (is_update, &jvm, &mut step.difference) {
                (true, Some(_), _) => step.kafka = actual,
                (true, None, Some((_, lines))) => *lines = actual,
                _ => mismatches += &format!("{step}but got:\n{}\n{}\n", actual.join("\n"), outcome.stderr),
            }
        }
    }
    if is_update {
        std::fs::write(path(name), steps.iter().map(Step::to_string).collect::<String>())
            .expect("the file is writable");
    }
    mismatches
}

pub struct Outcome {
    pub succeeded: bool,
    pub stdout: String,
    pub stderr: String,
}

impl Outcome {
    pub fn new(succeeded: bool, stdout: &[u8], stderr: &[u8]) -> Outcome {
        let [stdout, stderr] = [stdout, stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        Outcome { succeeded, stdout, stderr }
    }
}

/// Starts the binary under test, or the one that `TOOLS_BINARY` names.
pub fn spawn_ours(words: &[String]) -> Child {
    let mut command = Command::new(std::env::var_os("TOOLS_BINARY").map_or_else(binary, Into::into));
    vltava_process::without_settings(&mut command);
    without_settings(&mut command);
    command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("the binary exists")
}

pub fn run_ours(words: &[String], input: &str) -> Outcome {
    let mut child = spawn_ours(words);
    // A command that fails early does not read its input.
    let _ = child.stdin.take().expect("it is a pipe").write_all(input.as_bytes());
    let output = child.wait_with_output().expect("it is our child");
    Outcome::new(output.status.success(), &output.stdout, &output.stderr)
}

/// Adds the broker's address to a command that names none.
fn addressed(command: &str) -> String {
    if command.contains("{broker}") || command.contains("{sasl}") || command.starts_with("kafka-storage") {
        return command.to_owned();
    }
    let at =
        if command.starts_with("kafka-") && !command.starts_with("kafka-cluster") { command.find(' ') } else { None };
    let (before, after) = command.split_at(at.or(command.find(" < ")).unwrap_or(command.len()));
    format!("{before} --bootstrap-server {{broker}}{after}")
}

const NODE: &str = "process.roles=broker
controller.quorum.voters=1@127.0.0.1:PORT9
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT
log.dirs=FOLDER
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:admin
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=0
auto.leader.rebalance.enable=false
vltava.http.listen=none
";
const FIRST_NODE: &str = r#"process.roles=broker,controller
listeners=PLAINTEXT://127.0.0.1:PORT0,SASL://127.0.0.1:PORT8,CONTROLLER://127.0.0.1:PORT9
sasl.enabled.mechanisms=PLAIN
listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret" user_reader="secret";
"#;
const CLIENT: &str = r#"security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="USER" password="secret";
"#;

/// Runs the directives and commands of one script on a fresh cluster.
struct ScriptRunner {
    world: World,
    runtime: tokio::runtime::Runtime,
    observer: Observer,
    /// As the last command left it, unless a directive has run since.
    state: Option<State>,
    is_single: bool,
    members: Vec<Child>,
    streams_members: Vec<StreamsMember>,
    producers: Vec<Producer>,
}

impl ScriptRunner {
    fn start(steps: &[Step]) -> ScriptRunner {
        let file = |(id, settings): (usize, &str)| {
            let own = if id == 1 { FIRST_NODE.to_owned() } else { format!("listeners=PLAINTEXT://127.0.0.1:PORT{id}") };
            format!("{NODE}node.id={id}\n{own}{}\n", settings.replace(' ', "\n"))
        };
        let files: Vec<String> =
            (1..).zip(steps.iter().filter_map(|step| step.line.strip_prefix("@ node"))).map(file).collect();
        let world = World::of_files(&files.iter().map(String::as_str).collect::<Vec<_>>());
        for user in ["admin", "reader"] {
            std::fs::write(world.file(user), CLIENT.replace("USER", user)).expect("the directory is writable");
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("it can be built");
        let observer = Observer::new(runtime.block_on(Client::connect(world.bootstrap())).expect("the broker is up"));
        ScriptRunner {
            world,
            runtime,
            observer,
            state: None,
            is_single: files.len() == 1,
            members: vec![],
            streams_members: vec![],
            producers: vec![],
        }
    }

    fn expand(&self, text: &str) -> String {
        static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| regex(r"\{(\w+)(?::([^}]+))?\}"));
        let find = |file: &str, pattern: &str| {
            let text = std::fs::read_to_string(self.world.file(file)).expect("the file exists");
            regex(pattern).captures(&text).expect("the file has it")[1].to_owned()
        };
        let text = PLACEHOLDER.replace_all(text, |found: &regex_lite::Captures<'_>| match &found[1] {
            "broker" => self.world.bootstrap().to_owned(),
            "sasl" => find("0.properties", "SASL://([^,]+)"),
            "dir" => self.world.file("").trim_end_matches('/').to_owned(),
            "id" => find(&found[2], r"(?:directory\.id=|topic_id: )(\S+)"),
            "producer" => {
                let transaction = self.runtime.block_on(self.observer.client.transaction(&found[2]));
                transaction.expect("it is open").producer_id.to_string()
            }
            _ => found[0].to_owned(),
        });
        text.replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t").replace("\\e", "\x1b").replace("\\0", "\0")
    }

    /// The arguments and the standard input of a command.
    fn command(&self, line: &str) -> (Vec<String>, String) {
        let line = addressed(line);
        let (command, input) = line.split_once(" < ").unwrap_or((&line, ""));
        (words(command).iter().map(|word| self.expand(word)).collect(), self.expand(input))
    }

    fn set_up(&mut self, directive: &str) {
        self.state = None;
        let (verb, rest) = directive.split_once(' ').unwrap_or((directive, ""));
        let (first, second) = rest.split_once(' ').unwrap_or((rest, ""));
        match verb {
            "node" => {}
            "file" => {
                let path = PathBuf::from(self.world.file(first));
                std::fs::create_dir_all(path.with_file_name("")).expect("the directory is writable");
                std::fs::write(path, self.expand(second)).expect("the directory is writable");
            }
            "run" => {
                let (words, input) = self.command(rest);
                let outcome = run_ours(&words, &input);
                assert!(outcome.succeeded, "{rest}: {}", outcome.stderr);
            }
            "until" => {
                let (pattern, started) = (regex(first), Instant::now());
                while let Some(outcome) =
                    Some(run_ours(&self.command(second).0, "")).filter(|ran| !pattern.is_match(&ran.stdout))
                {
                    assert!(started.elapsed() < TIMEOUT_MAX, "{directive}: {}{}", outcome.stdout, outcome.stderr);
                    std::thread::sleep(Duration::from_millis(50));
                }
            }
            "member" => self.members.push(spawn_ours(&self.command(rest).0)),
            "streams" => self.streams_members.push(StreamsMember::join(self.world.bootstrap(), first, second)),
            "leave" => {
                self.streams_members.clear();
                self.members.drain(..).for_each(|member| self.world.stop(member));
            }
            "stop" => self.world.stop_node(first.parse::<usize>().expect("it is a node id") - 1),
            "transaction" => {
                let producer = self.runtime.block_on(async {
                    let options = ProducerOptions {
                        transactional_id: Some(self.expand(first).into()),
                        transaction_timeout_ms: 900_000,
                        ..ProducerOptions::default()
                    };
                    let producer = self.observer.client.producer(options);
                    producer.init_transactions().await.expect("the broker coordinates it");
                    producer.begin_transaction().expect("none is open");
                    let record =
                        ProducerRecord { topic: second.into(), value: Some("open".into()), ..Default::default() };
                    producer.deliver(record).await.expect("the broker accepts it");
                    producer
                });
                self.producers.push(producer);
            }
            _ => panic!("unknown directive {directive}"),
        }
    }

    /// The state once every broker has the latest metadata.
    fn settled_state(&mut self) -> State {
        let (started, mut last) = (Instant::now(), None);
        loop {
            let state = self.runtime.block_on(self.observer.state());
            assert!(started.elapsed() < TIMEOUT_MAX, "the cluster does not settle: {state:?}");
            let has_caught_up = || {
                let quorum = self.runtime.block_on(self.observer.client.quorum()).expect("there is a quorum");
                let brokers = self.runtime.block_on(self.observer.client.overview()).expect("a broker is up").brokers;
                let mut live =
                    quorum.observers.iter().filter(|replica| brokers.iter().any(|broker| broker.node == replica.node));
                live.all(|replica| quorum.lag(replica) == Some(0))
            };
            match state {
                Ok(state) if self.is_single || last.as_ref() == Some(&state) => return state,
                state => last = state.ok().filter(|_| has_caught_up()),
            }
        }
    }

    fn run(&mut self, step: &Step, jvm: Option<&mut Jvm>) -> (Vec<String>, Outcome) {
        let log_dir = PathBuf::from(self.world.file("0"));
        let with_batches = |state: State| if step.has("batches") { &state | &batches(&log_dir) } else { state };
        let before = with_batches(self.state.take().unwrap_or_else(|| self.settled_state()));
        let (words, input) = self.command(&step.line[2..]);
        let outcome = jvm.map_or_else(|| run_ours(&words, &input), |jvm| jvm.run(&words, &input));
        step.modifiers.iter().filter(|line| line.starts_with("~ until ")).for_each(|line| self.set_up(&line[2..]));
        let state = self.settled_state();
        let after = with_batches(self.state.insert(state).clone());
        let mut lines = if outcome.succeeded { self.printed(step, &outcome.stdout) } else { vec!["failed".to_owned()] };
        lines.extend(before.difference(&after).map(|line| format!("- {}", self.stable(line))));
        lines.extend(after.difference(&before).map(|line| format!("+ {}", self.stable(line))));
        (lines, outcome)
    }

    fn printed(&self, step: &Step, stdout: &str) -> Vec<String> {
        let only = step.modifiers.iter().find_map(|line| line.strip_prefix("~ only ")).map(regex);
        let is_notice = |line: &str| line.contains(" deprecated") || line.starts_with("Bootstrap metadata:");
        let lines =
            stdout.lines().filter(|line| !is_notice(line) && only.as_ref().is_none_or(|only| only.is_match(line)));
        let mut lines: Vec<String> = lines.map(|line| self.stable(&format!("| {line}"))).collect();
        if step.has("any numbers") {
            let (number, padding) = (regex(r"-?\d+(\.\d+)?|NaN|Infinity"), regex(" +\t"));
            lines = lines
                .iter()
                .map(|line| number.replace_all(&padding.replace_all(line, "\t"), "N").into_owned())
                .collect();
            lines.dedup();
        }
        lines
    }

    /// Without what differs from run to run.
    fn stable(&self, line: &str) -> String {
        static VOLATILE: LazyLock<[(Regex, &str); 9]> = LazyLock::new(|| {
            [
                (r"  Epoch: \d+$", "  Epoch: {offset}"),
                (r"(127\.0\.0\.1[: ]+)\d{4,5}", "${1}PORT"),
                (r"\b1[7-9]\d{11}\b", "TIME"),
                (r"(vltava-cli|member|performance-producer)-[\w-]{22,}", "$1-ID"),
                (r"(console|perf)-consumer-\d+", "$1-consumer-ID"),
                (r#"(^\| |I[dD]"?: *"?|directory id |\d *\t)[\w-]{21}[AQgw]($|[\s"])"#, "${1}UUID$2"),
                (r" [\w-]{21}[AQgw]( +/127)", " UUID$1"),
                (r#"(roducerId":)\d+"#, "${1}ID"),
                (r"\x1b", "<ESC>"),
            ]
            .map(|(pattern, name)| (regex(pattern), name))
        });
        let line = line.trim_end().replace(&self.world.file(""), "{dir}/").replace('\n', "<LF>").replace('\0', "<NUL>");
        VOLATILE.iter().fold(line, |line, (pattern, name)| pattern.replace_all(&line, *name).into_owned())
    }
}

impl Drop for ScriptRunner {
    fn drop(&mut self) {
        self.streams_members.clear();
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}
