//! One broker process in its own directory, and commands that run there.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use vltava_process::{Process, Scratch, binary};

pub use vltava_process::free_address;

pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const BASE: &str =
    "log.dirs=data\nvltava.http.listen=none\noffsets.topic.num.partitions=2\ngroup.initial.rebalance.delay.ms=0\n";
/// Each user's password is its name.
pub const PLAIN: &str = "listeners=SASL_PLAINTEXT://ADDRESS
security.inter.broker.protocol=SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
username=\"root\" password=\"root\" user_root=\"root\" user_alice=\"alice\";
";
pub const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:root\n";
pub const AS_ROOT: &str =
    "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=root -X sasl.password=root";
/// Needs `Node::certificates("first")`.
pub const STORES: &str = "ssl.keystore.type=PEM\nssl.keystore.location=first/broker.pem\n\
                          ssl.truststore.type=PEM\nssl.truststore.location=first/authority.pem\n";
pub const MTLS: &str = "listeners=SSL://ADDRESS\nsecurity.inter.broker.protocol=SSL\nssl.client.auth=required\n";

pub struct Node {
    /// Replaces `ADDRESS` in commands and files.
    pub address: String,
    pub process: Option<Process>,
    pub directory: Scratch,
}

impl Node {
    pub fn new() -> Node {
        let directory = Scratch::new(env!("CARGO_TARGET_TMPDIR"), "security");
        fs::create_dir_all(directory.join("bin")).expect("the directory is writable");
        std::os::unix::fs::symlink(binary(), directory.join("bin/vltava")).expect("the directory is new");
        Node { directory, address: free_address(), process: None }
    }

    pub fn started(settings: &[&str]) -> Node {
        let mut node = Node::new();
        node.start(settings);
        node
    }

    pub fn start(&mut self, settings: &[&str]) {
        let settings = settings.concat();
        // A repeated setting would cause a health warning.
        let is_set = |base: &str| settings.lines().any(|line| line.split('=').next() == base.split('=').next());
        let base: String = BASE.split_inclusive('\n').filter(|line| !is_set(line)).collect();
        self.write("server.properties", &(base + &settings));
        self.serve("vltava serve --config server.properties");
    }

    /// Starts or restarts the broker, and waits until it is ready.
    pub fn serve(&mut self, command: &str) {
        self.spawn(command).wait_ready(TIMEOUT).expect("the broker starts");
    }

    /// Starts a process without waiting for it. It replaces the files `out` and `log`.
    pub fn spawn(&mut self, command: &str) -> &mut Process {
        self.kill();
        let [stdout, stderr] = ["out", "log"].map(|name| self.directory.join(name));
        let _ = [&stdout, &stderr].map(fs::remove_file);
        let process = Process::spawn_split(&mut self.shell(&format!("exec {command}")), [&stdout, &stderr]);
        self.process.insert(process.expect("bash is installed"))
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    /// A CA and a certificate with `CN=name`, in the directory `name`. Returns the options of a client that presents it.
    pub fn certificates(&self, name: &str) -> String {
        self.write("plain.properties", "listeners=PLAINTEXT://ADDRESS\nlog.dirs=data\n");
        self.run(&format!("vltava secure --config plain.properties --host {name} --to {name}"));
        format!(
            "-X security.protocol=SSL -X ssl.truststore.location=first/authority.pem -X ssl.keystore.location={name}/broker.pem"
        )
    }

    fn shell(&self, line: &str) -> Command {
        let mut shell = Command::new("bash");
        let path = format!("{}/bin:{}", self.directory.display(), std::env::var("PATH").unwrap_or_default());
        shell.args(["-ec", &format!("umask 022; {}", line.replace("ADDRESS", &self.address))]);
        shell.env_clear().env("PATH", path).env("HOME", &*self.directory).env("VLTAVA_BOOTSTRAP", &self.address);
        shell.current_dir(&*self.directory).stdin(Stdio::null());
        shell
    }

    /// The output, as an error if the command fails.
    pub fn attempt(&self, line: &str) -> Result<String, String> {
        let output = self.shell(line).output().expect("bash is installed");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        self.attempt(line).expect(line)
    }

    #[track_caller]
    pub fn refuse(&self, line: &str, reason: &str) {
        let output = self.attempt(line).expect_err(line);
        assert!(output.contains(reason), "{line}: {output}");
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.join(name)).unwrap_or_default()
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.join(name), text.replace("ADDRESS", &self.address)).expect(name);
    }

    pub fn mode(&self, name: &str) -> u32 {
        fs::metadata(self.directory.join(name)).expect(name).permissions().mode() & 0o777
    }
}

#[track_caller]
pub fn wait(what: &str, mut is_done: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_done() {
        assert!(start.elapsed() < TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
