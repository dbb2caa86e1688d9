//! A temporary directory and ports, in which the manual's examples run on loopback.

use std::fs;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use vltava_process::{DEADLINE, Process, READY, Serve, free_port, vltava};

pub struct Site {
    directory: String,
    /// They replace 9090 to 9099.
    ports: Vec<u16>,
    pub kafka_opts: String,
}

/// The first fenced block with `fragment` in a page of the manual.
pub fn example(page: &str, fragment: &str) -> String {
    let text = fs::read_to_string(conform_suite::home().join("../../docs").join(page)).expect("the page exists");
    let block = text.split("```").skip(1).step_by(2).find(|block| block.contains(fragment));
    block.and_then(|block| block.split_once('\n')).expect("the example exists").1.to_owned()
}

#[track_caller]
pub fn wait_until(mut condition: impl FnMut() -> Result<(), String>) {
    let start = Instant::now();
    while let Err(why) = condition() {
        assert!(start.elapsed() < DEADLINE, "timed out: {why}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[track_caller]
pub fn wait_for_log(process: &mut Process, condition: impl Fn(&str) -> bool) {
    let probe = |process: &Process| condition(&process.output()).then_some(());
    process.wait_until(DEADLINE, "a log message", probe).expect("the process logs it");
}

#[track_caller]
pub fn assert_fails(result: Result<String, String>, expected: &str) {
    assert!(result.as_ref().is_err_and(|error| error.contains(expected)), "expected {expected:?}, got {result:?}");
}

impl Site {
    pub fn new(name: &str) -> Site {
        let directory = format!("{}/sasl-{name}-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
        fs::create_dir_all(&directory).expect("the directory is created");
        let kafka_opts =
            "-Djava.security.auth.login.config=/etc/kafka/jaas.conf -Djava.security.krb5.conf=/etc/kafka/krb5.conf";
        let site = Site { directory, ports: (0..10).map(|_| free_port()).collect(), kafka_opts: kafka_opts.to_owned() };
        site.write(
            "no-realm.conf",
            "[libdefaults]\ndns_lookup_kdc=false\ndns_lookup_realm=false\ndns_canonicalize_hostname=false\n",
        );
        site
    }

    /// Rewrites the paths, hosts and ports of an example.
    pub fn local(&self, text: &str) -> String {
        let text = (9090..)
            .zip(&self.ports)
            .fold(text.to_owned(), |text, (from, to)| text.replace(&format!(":{from}"), &format!(":{to}")));
        text.replace("/etc/kafka", &self.directory).replace("broker1.example.com", "localhost")
    }

    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }

    pub fn write(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), self.local(text)).expect("the file is written");
        self.path(name)
    }

    /// Keeps a command away from this machine's Kerberos files. Only `KAFKA_OPTS` names the test realm.
    pub fn isolate(&self, mut command: Command) -> Command {
        let files = [
            ("KRB5_CONFIG", "no-realm.conf"),
            ("KRB5CCNAME", "cache"),
            ("KRB5_KTNAME", "default.keytab"),
            ("KRB5RCACHEDIR", ""),
        ];
        command.envs(files.map(|(variable, name)| (variable, self.path(name))));
        command.env("KAFKA_OPTS", self.local(&self.kafka_opts)).current_dir(&self.directory).stdin(Stdio::null());
        command
    }

    pub fn spawn(&self, name: &str, command: &mut Command) -> Process {
        Process::spawn(command, self.path(&format!("{name}.log"))).expect("the program starts")
    }

    pub fn node_file(&self, name: &str, settings: &str) -> String {
        let own = format!("log.dirs=/etc/kafka/{name}\nvltava.http.listen=none\nvltava.audit.log=log\n");
        self.write(&format!("{name}.properties"), &(own + settings))
    }

    fn launch(&self, name: &str, settings: &str) -> Process {
        self.spawn(name, &mut self.isolate(Serve::new().config(self.node_file(name, settings)).into_command()))
    }

    pub fn start(&self, name: &str, settings: &str) -> Process {
        let mut node = self.launch(name, settings);
        node.wait_ready(DEADLINE).expect("the node starts");
        node
    }

    /// The log of a node that must not start.
    pub fn refusal(&self, name: &str, settings: &str) -> String {
        let mut node = self.launch(name, settings);
        wait_until(|| {
            let (status, log) = (node.status()?, node.output());
            assert!(!log.contains(READY), "it has started: {log}");
            status.map(drop).ok_or(log)
        });
        node.output()
    }

    /// A `vltava` command with these client properties.
    pub fn client(&self, properties: &str, arguments: &str) -> Command {
        let mut command = self.isolate(vltava());
        let file = self.write("client.properties", &format!("bootstrap.servers=localhost:9092\n{properties}"));
        command.args(self.local(arguments).split(' ')).args(["--command-config", &file]);
        command
    }

    pub fn run(&self, properties: &str, arguments: &str) -> Result<String, String> {
        output(&mut self.client(properties, arguments))
    }
}

pub fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    if output.status.success() { Ok(out) } else { Err(out + &error) }
}

impl Drop for Site {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}
