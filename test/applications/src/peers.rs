//! The workers in `peers/`, which run the handovers with other clients and write the same history.
//!
//! Their arguments are `MEMBER NAME BOOTSTRAP CHOICE=VALUE...`.

use crate::plan::Plan;
use std::ffi::OsString;
use std::process::Command;

pub struct Peer {
    pub name: &'static str,
    program: OsString,
    arguments: Vec<OsString>,
}

impl Peer {
    /// Whether the other clients have this plan's API.
    pub fn can_run(plan: &Plan) -> bool {
        plan.is("role", "handover") && plan.is("api", "send poll stream transform") && !plan.is("call", "processor")
    }

    /// Installs the clients, and compiles the Java worker into `directory`.
    #[cfg(feature = "kafka")]
    pub fn install(directory: &std::path::Path) -> crate::Result<Vec<Peer>> {
        use conform_suite::foreign;
        foreign::install_kafka().and_then(|()| foreign::install_python_clients())?;
        let sources = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("peers");
        let mut javac = Command::new("javac");
        javac.args(["-proc:none", "-cp", &foreign::classpath(), "-d"]).arg(directory).arg(sources.join("Worker.java"));
        if !javac.status()?.success() {
            return Err("failed to compile the Java worker".into());
        }
        let java = conform_suite::case::java(&format!("{}:{}", directory.display(), foreign::classpath()), "Worker");
        let arguments = java.get_args().map(OsString::from).collect();
        Ok(vec![
            Peer { name: "java", program: java.get_program().into(), arguments },
            Peer {
                name: "librdkafka",
                program: foreign::python().into(),
                arguments: vec![sources.join("worker.py").into()],
            },
        ])
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments);
        command
    }
}
