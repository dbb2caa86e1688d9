//! The test fixture: starts brokers in temporary directories, and runs commands against them.

use regex_lite::Regex;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use vltava_process::{Process, READY, Scratch, Serve, binary, free_address, free_port, is_listening, poll, vltava};

/// Long enough for any machine, short enough to fail a test.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(60);

pub struct World {
    broker: Option<Process>,
    /// The nodes that `of_files` started.
    nodes: Vec<Process>,
    /// The broker's data directory. Its logs are beside it.
    directory: PathBuf,
    _scratch: Scratch,
    bootstrap: String,
    started: Instant,
}

impl World {
    pub fn start() -> World {
        World::with(&[])
    }

    /// A broker with extra command-line arguments.
    pub fn with(words: &[&str]) -> World {
        World::launch(Serve::new(), words)
    }

    /// A broker with an authorizer, whose unauthenticated clients may do everything.
    pub fn with_rules() -> World {
        let class = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        World::with(&["--set", class, "--set", "super.users=User:ANONYMOUS"])
    }

    /// A broker with a limit on open files.
    pub fn with_open_files(count: u32) -> World {
        let mut shell = Command::new("sh");
        let limited = format!("ulimit -n {count}; exec \"$0\" \"$@\"");
        shell.args(["-c", &limited]).arg(binary());
        World::launch(Serve::through(shell), &[])
    }

    /// What the broker has logged so far.
    pub fn log(&self) -> String {
        self.broker.as_ref().expect("there is a broker").output()
    }

    /// Sends the broker a signal, such as STOP and CONT.
    pub fn signal(&self, name: &str) {
        vltava_process::signal(self.broker.as_ref().expect("there is a broker").id(), name).expect("the broker runs");
    }

    fn launch(serve: Serve, words: &[&str]) -> World {
        let mut world = World::empty(String::new());
        let serve = serve.at("127.0.0.1:0", &world.directory).set(["vltava.http.listen=127.0.0.1:0"]).args(words);
        let [stdout, stderr] = ["out", "log"].map(|extension| world.directory.with_extension(extension));
        let broker = Process::spawn_split(&mut serve.into_command(), [&stdout, &stderr]);
        let broker = world.broker.insert(broker.expect("the binary starts"));
        world.bootstrap = broker.wait_ready(TIMEOUT_MAX).expect("the broker starts");
        assert!(broker.stdout().starts_with(READY), "the first line announces readiness: {}", broker.stdout());
        world.started = Instant::now();
        world
    }

    /// A world with a unique directory name, and without nodes.
    fn empty(bootstrap: String) -> World {
        let scratch = Scratch::new(env!("CARGO_TARGET_TMPDIR"), "cli");
        let directory = scratch.join("data");
        World { broker: None, nodes: Vec::new(), directory, _scratch: scratch, bootstrap, started: Instant::now() }
    }

    /// Starts one node for each configuration, with `FOLDER` and `PORT0` to `PORT9` substituted. Clients
    /// connect to the first port.
    pub fn of_files(files: &[&str]) -> World {
        World::of_prepared_files(files, |_| {})
    }

    /// As `of_files`; `prepare` is given the path of each file before its node starts.
    pub fn of_prepared_files(files: &[&str], prepare: impl Fn(&str)) -> World {
        let ports = [(); 10].map(|()| free_port().to_string());
        let mut world = World::empty(format!("127.0.0.1:{}", ports[0]));
        std::fs::create_dir_all(&world.directory).expect("the temporary directory is writable");
        let nodes = files.iter().enumerate().map(|(node, text)| {
            let text = text.replace("FOLDER", &world.file(&node.to_string()));
            let text = (0..10).fold(text, |text, port| text.replace(&format!("PORT{port}"), &ports[port]));
            let file = world.file(&format!("{node}.properties"));
            std::fs::write(&file, text).expect("the directory is writable");
            prepare(&file);
            world.serve(node, &file)
        });
        world.nodes = nodes.collect();
        let is_up = poll(TIMEOUT_MAX, || is_listening(&world.bootstrap).then_some(()));
        assert!(is_up.is_some(), "no node listens at {}", world.bootstrap);
        world
    }

    fn serve(&self, node: usize, file: &str) -> Process {
        Serve::new().config(file).spawn(self.file(&format!("{node}.log"))).expect("the binary starts")
    }

    pub fn kill_node(&mut self, node: usize) {
        self.nodes[node].kill();
    }

    /// Stops a node of `of_files` with SIGTERM.
    pub fn stop_node(&mut self, node: usize) {
        self.nodes[node].stop(TIMEOUT_MAX).expect("the node stops cleanly");
    }

    /// Sends a node of `of_files` a signal, such as STOP and CONT.
    pub fn signal_node(&mut self, node: usize, name: &str) {
        self.nodes[node].signal(name).expect("the node runs");
    }

    /// Starts a stopped node of `of_files` again.
    pub fn start_node(&mut self, node: usize) {
        self.nodes[node] = self.serve(node, &self.file(&format!("{node}.properties")));
    }

    /// Stops a node of `of_files`, and starts it with another configuration. The test's timeout begins again.
    pub fn restart(&mut self, node: usize, file: &str) {
        self.stop_node(node);
        self.nodes[node] = self.serve(node, file);
        self.started = Instant::now();
    }

    /// A fixture whose address has no listener.
    pub fn without_broker() -> World {
        World::empty(free_address())
    }

    /// A path in the broker's directory, which is removed with the fixture.
    pub fn file(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// The URL of the broker's schema registry.
    pub fn registry(&self) -> String {
        let broker = self.broker.as_ref().expect("there is a broker");
        let url = || Some(broker.stdout().split_once("\nschema registry: ")?.1.split_once('\n')?.0.to_owned());
        poll(TIMEOUT_MAX, url).expect("the broker prints the URL")
    }

    /// Runs `COMMAND < INPUT`, where `|` in the input ends a line. Returns the command, its output and its exit code.
    pub fn run(&self, line: &str) -> String {
        let (command, input) = line.split_once(" < ").unwrap_or((line, ""));
        let input = if input.is_empty() { String::new() } else { input.replace('|', "\n") + "\n" };
        let output = self.feed(command, input.as_bytes());
        let code =
            output.status.code().filter(|code| *code != 0).map_or(String::new(), |code| format!("exit {code}\n"));
        let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        format!("$ {command}\n{}{}{code}", self.plain(&out), self.plain(&err))
    }

    /// Runs a command with these bytes as standard input.
    pub fn feed(&self, command: &str, input: &[u8]) -> Output {
        let mut child = self.spawn(command);
        let mut pipe = child.stdin.take().expect("it is a pipe");
        std::thread::scope(|scope| {
            // A command that ends early does not read everything.
            scope.spawn(move || pipe.write_all(input));
            child.wait_with_output().expect("our own child can be waited for")
        })
    }

    pub fn spawn(&self, command: &str) -> Child {
        let mut child = vltava();
        child.args(words(command)).env("VLTAVA_BOOTSTRAP", &self.bootstrap);
        if command.starts_with("kafka-") && !command.starts_with("kafka-storage") {
            child.args(["--bootstrap-server", &self.bootstrap]);
        }
        child.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        child.spawn().expect("the binary is built")
    }

    /// Stops a command, and waits for it to exit.
    pub fn stop(&self, mut child: Child) {
        signal(&child, "TERM");
        let status = child.wait().expect("our own child can be waited for");
        assert!(status.success(), "a stopped command exits successfully: {status}");
    }

    /// False once the test has exceeded its timeout.
    pub fn is_within_timeout(&self) -> bool {
        self.started.elapsed() < TIMEOUT_MAX
    }

    /// Masks the values that differ between runs.
    pub fn plain(&self, text: &str) -> String {
        static LAG_AGE: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"(?m)^(\S+( +\d+){4}  \S+  +)(\d+m )?\d+m?s$").expect("the pattern is valid"));
        let text = LAG_AGE.replace_all(text, "${1}AGE");
        let mut plain = String::new();
        for line in text.replace(&self.bootstrap, "BROKER").lines() {
            let line = between(line, "\"id\":\"", "\"", "ID");
            let line = between(&line, "TopicId: ", "\t", "ID");
            let line = between(&line, "\"seconds\":", ",", "SECONDS");
            let line = between(&line, "\"timestamp\":", ",", "TIME");
            let line = between(&line, "\"size_bytes\":", ",", "SIZE");
            let line = between(&line, "\"port\":", ",", "PORT");
            let line = between(&line, "\"age_ms\":", ",", "AGE");
            let line = between(&line, "\"lag_age_ms\":", ",", "AGE");
            let line = between(&line, "(os error ", ")", "NUMBER");
            let line = if line.starts_with("id        ") { "id        ID".to_owned() } else { line };
            let line = if line.starts_with("open for ") { "open for     AGE".to_owned() } else { line };
            let line: Vec<&str> = line.split('\t').map(|cell| if is_moment(cell) { "MOMENT" } else { cell }).collect();
            let line = line.join("\t");
            let line: Vec<&str> = line.split(' ').map(|word| if is_member(word) { "MEMBER" } else { word }).collect();
            plain.push_str(line.join(" ").trim_end());
            plain.push('\n');
        }
        plain
    }
}

pub fn signal(child: &Child, name: &str) {
    vltava_process::signal(child.id(), name).expect("the command runs");
}

/// Splits a line at spaces, except within single quotes.
pub fn words(line: &str) -> Vec<String> {
    let parts = line.split('\'').enumerate();
    let words = parts.flat_map(|(place, part)| match place % 2 {
        0 => part.split_whitespace().map(str::to_owned).collect(),
        _ => vec![part.to_owned()],
    });
    words.collect()
}

fn between(line: &str, before: &str, after: &str, name: &str) -> String {
    let mut parts = line.split(before);
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(after).or_else(|| part.find('}')).unwrap_or(part.len());
        plain.push_str(&format!("{before}{name}{}", &part[end..]));
    }
    plain
}

/// Milliseconds since 1970.
fn is_moment(cell: &str) -> bool {
    cell.trim().len() == 13 && cell.trim().bytes().all(|byte| byte.is_ascii_digit())
}

/// `vltava-cli-` and a UUID.
fn is_member(word: &str) -> bool {
    word.len() > 20 && word.starts_with("vltava-cli-")
}
