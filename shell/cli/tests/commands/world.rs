//! The test fixture: starts brokers in temporary directories, and runs commands against them.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// Long enough for any machine, short enough to fail a test.
pub const PATIENCE: Duration = Duration::from_secs(60);

pub struct World {
    broker: Option<Child>,
    /// Those of `of_files`.
    nodes: Vec<Child>,
    folder: PathBuf,
    bootstrap: String,
    started: Instant,
}

impl World {
    pub fn start() -> World {
        World::with(&[])
    }

    /// A broker with further words on its command line.
    pub fn with(words: &[&str]) -> World {
        World::launch(vltava(), words)
    }

    /// A broker with rules of access, where whoever has not logged in may do everything.
    pub fn with_rules() -> World {
        let class = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        World::with(&["--set", class, "--set", "super.users=User:ANONYMOUS"])
    }

    /// A broker that may have no more than so many files open.
    pub fn with_open_files(count: u32) -> World {
        let mut shell = Command::new("sh");
        let limited = format!("ulimit -n {count}; exec \"$0\" \"$@\"");
        shell.args(["-c", &limited, env!("CARGO_BIN_EXE_vltava")]);
        World::launch(plainly(shell), &[])
    }

    /// A broker whose log is read by `log`.
    pub fn logging(words: &[&str]) -> World {
        let mut shell = Command::new("sh");
        shell.args(["-c", "exec \"$0\" \"$@\" 2>\"$BROKER_LOG\"", env!("CARGO_BIN_EXE_vltava")]);
        World::launch(plainly(shell), words)
    }

    /// What the broker has logged so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.with_extension("log")).expect("the broker logs to a file")
    }

    /// Sends the broker a signal, such as STOP and CONT.
    pub fn signal(&self, name: &str) {
        signal(self.broker.as_ref().expect("there is a broker"), name);
    }

    fn launch(mut command: Command, words: &[&str]) -> World {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("cli-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
        command.env("BROKER_LOG", folder.with_extension("log"));
        command.args(["serve", "--listen", "127.0.0.1:0", "--set", "vltava.http.listen=127.0.0.1:0", "--data-dir"]);
        let mut broker = command.arg(&folder).args(words).stdout(Stdio::piped()).spawn().expect("the binary is built");
        let mut ready = String::new();
        let mut out = BufReader::new(broker.stdout.take().expect("it is a pipe"));
        out.read_line(&mut ready).expect("a pipe can be read");
        let address = ready.strip_prefix("vltava is ready: clients at ").and_then(|rest| rest.split_once(','));
        let (address, _) = address.unwrap_or_else(|| panic!("the broker did not start: {ready}"));
        let bootstrap = address.to_owned();
        World { broker: Some(broker), nodes: Vec::new(), folder, bootstrap, started: Instant::now() }
    }

    /// A world in which nodes run with these files of settings; `FOLDER` and `PORT0` to `PORT9` in them are filled in. Clients
    /// are served at the first port.
    pub fn of_files(files: &[&str]) -> World {
        World::of_prepared_files(files, |_| {})
    }

    /// As `of_files`; `prepare` is given the path of each file before its node starts.
    pub fn of_prepared_files(files: &[&str], prepare: impl Fn(&str)) -> World {
        let mut world = World::without_broker();
        world.folder =
            PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("files-{}", world.bootstrap.replace(':', "-")));
        std::fs::create_dir_all(&world.folder).expect("the folder for temporary files takes a folder");
        let bound: Vec<TcpListener> = (0..10).map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port")).collect();
        let ports: Vec<String> =
            bound.iter().map(|bound| bound.local_addr().expect("it is bound").port().to_string()).collect();
        drop(bound);
        world.bootstrap = format!("127.0.0.1:{}", ports[0]);
        let nodes = files.iter().enumerate().map(|(node, text)| {
            let text = text.replace("FOLDER", &world.file(&node.to_string()));
            let text = (0..10).fold(text, |text, port| text.replace(&format!("PORT{port}"), &ports[port]));
            let file = world.file(&format!("{node}.properties"));
            std::fs::write(&file, text).expect("our folder takes a file");
            prepare(&file);
            serve(&file)
        });
        world.nodes = nodes.collect();
        while std::net::TcpStream::connect(&world.bootstrap).is_err() {
            assert!(world.is_patient(), "nobody serves clients");
            std::thread::sleep(Duration::from_millis(20));
        }
        world
    }

    /// Stops a node of `of_files` with SIGTERM.
    pub fn stop_node(&mut self, node: usize) {
        signal(&self.nodes[node], "TERM");
        assert!(self.nodes[node].wait().is_ok_and(|status| status.success()), "node {node} did not stop well");
    }

    /// Starts a stopped node of `of_files` again.
    pub fn start_node(&mut self, node: usize) {
        self.nodes[node] = serve(&self.file(&format!("{node}.properties")));
    }

    /// Stops a node of `of_files`, and starts it with another file of settings.
    pub fn restart(&mut self, node: usize, file: &str) {
        self.stop_node(node);
        self.nodes[node] = serve(file);
    }

    /// A world at whose address nobody listens.
    pub fn without_broker() -> World {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let bootstrap = listener.local_addr().expect("it is bound").to_string();
        World { broker: None, nodes: Vec::new(), folder: PathBuf::new(), bootstrap, started: Instant::now() }
    }

    /// A path in the broker's own folder, which goes with it.
    pub fn file(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Runs `COMMAND < INPUT`, where `|` in the input ends a line: the command, what it printed, and how it ended.
    pub fn run(&self, line: &str) -> String {
        let (command, input) = line.split_once(" < ").unwrap_or((line, ""));
        let input = if input.is_empty() { String::new() } else { input.replace('|', "\n") + "\n" };
        let output = self.feed(command, input.as_bytes());
        let code =
            output.status.code().filter(|code| *code != 0).map_or(String::new(), |code| format!("exit {code}\n"));
        let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        format!("$ {command}\n{}{}{code}", self.plain(&out), self.plain(&err))
    }

    /// Runs a command and lets it read these bytes.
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

    /// Asks a command to end, and waits until it has.
    pub fn stop(&self, mut child: Child) {
        signal(&child, "TERM");
        let status = child.wait().expect("our own child can be waited for");
        assert!(status.success(), "a command that is stopped has done what it could: {status}");
    }

    /// False where a test has taken too long.
    pub fn is_patient(&self) -> bool {
        self.started.elapsed() < PATIENCE
    }

    /// Without what differs from one run to the next.
    pub fn plain(&self, text: &str) -> String {
        let mut plain = String::new();
        for line in text.replace(&self.bootstrap, "BROKER").lines() {
            let line = between(line, "\"id\":\"", "\"", "ID");
            let line = between(&line, "TopicId: ", "\t", "ID");
            let line = between(&line, "\"seconds\":", ",", "SECONDS");
            let line = between(&line, "\"timestamp\":", ",", "TIME");
            let line = between(&line, "\"size_bytes\":", ",", "SIZE");
            let line = between(&line, "\"port\":", ",", "PORT");
            let line = between(&line, "\"age_ms\":", ",", "AGE");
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

impl Drop for World {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            let _ = node.kill();
            let _ = node.wait();
        }
        if !self.nodes.is_empty() {
            let _ = std::fs::remove_dir_all(&self.folder);
        }
        if let Some(mut broker) = self.broker.take() {
            let _ = broker.kill();
            let _ = broker.wait();
            let _ = std::fs::remove_dir_all(&self.folder);
            let _ = std::fs::remove_file(self.folder.with_extension("log"));
        }
    }
}

pub fn signal(child: &Child, name: &str) {
    let sent = Command::new("sh").args(["-c", &format!("kill -{name} {}", child.id())]).status();
    assert!(sent.is_ok_and(|status| status.success()), "cannot send SIG{name}");
}

fn serve(file: &str) -> Child {
    vltava().args(["serve", "--config", file]).stdout(Stdio::null()).spawn().expect("the binary is built")
}

fn vltava() -> Command {
    plainly(Command::new(env!("CARGO_BIN_EXE_vltava")))
}

/// What the machine is set to must not steer the tests.
pub fn plainly(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("VLTAVA_")) {
        command.env_remove(name);
    }
    command
}

/// Words between spaces; single quotes hold some together.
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
