//! Metadata in a real ZooKeeper with TLS, SASL authentication and znode ACLs.

use conform_suite::foreign;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use std::fs::write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use vltava_process::{Process, Serve, free_address, free_port, stop_all, vltava};
use zookeeper_client::{Client, Error};

const START_MAX: Duration = Duration::from_secs(60);
const JAAS: &str = "vltava.zookeeper.sasl.jaas.config=org.apache.zookeeper.server.auth.DigestLoginModule required";

/// An authority, a key and certificate by it for this machine, and another authority.
fn certificates(directory: &Path) {
    let authority = || {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("it is self-signed")
    };
    let (ours, theirs) = (authority(), authority());
    let key = KeyPair::generate().expect("a key");
    let params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
    let certificate = params.signed_by(&key, &ours).expect("it is signed");
    let files = [
        ("server.pem", key.serialize_pem() + &certificate.pem()),
        ("ours.pem", ours.pem()),
        ("theirs.pem", theirs.pem()),
    ];
    files.iter().for_each(|(name, text)| write(directory.join(name), text).expect("the directory is writable"));
}

struct ZooKeeper {
    process: Process,
    directory: PathBuf,
    plain: u16,
    secure: u16,
}

impl ZooKeeper {
    fn start() -> ZooKeeper {
        foreign::install_kafka().expect("Kafka's jars can be installed");
        let directory = std::env::temp_dir().join(format!("vltava-secure-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("the directory is writable");
        certificates(&directory);
        let (plain, secure, at) = (free_port(), free_port(), directory.display());
        // FIPS mode, which is the default, disables DIGEST-MD5.
        let settings = format!(
            "tickTime=1000\nadmin.enableServer=false\nfips-mode=false\ndataDir={at}/data\n\
             clientPort={plain}\nclientPortAddress=127.0.0.1\nsecureClientPort={secure}\nsecureClientPortAddress=127.0.0.1\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\nssl.clientAuth=none\n\
             ssl.keyStore.location={at}/server.pem\nssl.trustStore.location={at}/ours.pem\n\
             authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
        );
        let users = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_vltava=\"river\"; };";
        write(directory.join("zoo.cfg"), settings)
            .and_then(|()| write(directory.join("jaas"), users))
            .expect("the directory is writable");
        let mut java = Command::new("java");
        java.arg(format!("-Djava.security.auth.login.config={at}/jaas")).args(["-cp", &foreign::classpath()]);
        java.arg("org.apache.zookeeper.server.ZooKeeperServerMain").arg(directory.join("zoo.cfg"));
        let mut process = Process::spawn(&mut java, directory.join("zookeeper.log")).expect("Java is installed");
        process.wait_listening(&format!("127.0.0.1:{secure}"), START_MAX).expect("ZooKeeper starts");
        ZooKeeper { process, directory, plain, secure }
    }

    /// A broker whose metadata is there, with these settings beside.
    fn broker(&self, listen: &str, settings: &[&str]) -> Serve {
        let connect = format!("zookeeper.connect=127.0.0.1:{}/rivers", self.secure);
        let own = ["vltava.http.listen=none", &connect, "zookeeper.ssl.client.enable=true"];
        Serve::new().at(listen, self.directory.join("broker")).set(own).set(settings)
    }
}

impl Drop for ZooKeeper {
    fn drop(&mut self) {
        self.process.kill();
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}

/// The settings in the manual, with this ZooKeeper's address, CA and password.
fn example(zookeeper: &ZooKeeper) -> String {
    let (_, rest) =
        include_str!("../../../../docs/zookeeper.md").split_once("```properties\n").expect("it has an example");
    let localize = |line: &str| match line.split_once('=') {
        Some((name @ "zookeeper.connect", _)) => format!("{name}=127.0.0.1:{}/rivers\n", zookeeper.secure),
        Some((name @ "zookeeper.ssl.truststore.location", _)) => {
            format!("{name}={}/ours.pem\n", zookeeper.directory.display())
        }
        _ => line.replace("\"..\"", "\"river\"") + "\n",
    };
    rest.lines().take_while(|line| *line != "```").map(localize).collect()
}

#[test]
#[ignore = "needs a ZooKeeper"]
fn a_broker_uses_tls_and_authenticates() {
    let zookeeper = ZooKeeper::start();
    let trust = |name: &str| format!("zookeeper.ssl.truststore.location={}", zookeeper.directory.join(name).display());
    let (ours, login) = (trust("ours.pem"), format!("{JAAS} username=\"vltava\" password=\"river\";"));
    let wrong = login.replace("river", "lake");
    for (settings, expected) in [
        ([&trust("theirs.pem"), &login], "a certificate from an untrusted CA"),
        ([&trust("none.pem"), &login], "none.pem: No such file"),
        ([&ours, &wrong], "authentication failed for user vltava"),
    ] {
        let printed = zookeeper.broker("127.0.0.1:0", &settings.map(String::as_str)).refusal();
        assert!(printed.contains(expected), "{settings:?}: {printed}");
    }

    let address = free_address();
    let example = example(&zookeeper);
    let serve = || {
        let mut broker = zookeeper.broker(&address, &example.lines().collect::<Vec<_>>());
        let mut node = broker.spawn(zookeeper.directory.join("broker.log")).expect("the binary starts");
        node.wait_listening(&address, START_MAX).expect("the broker starts");
        node
    };
    let topic = |words: &[&str]| {
        let output = vltava().arg("topic").args(words).args(["--bootstrap", &address]).output().expect("it is built");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let node = serve();
    assert!(topic(&["create", "vltava"]).contains("created"), "no topic is made");
    stop_all(vec![node]).expect("the broker stops");
    let _node = serve();
    assert!(topic(&["list"]).contains("vltava"), "the topic is not there after a restart");

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let nobody = Client::connect(&format!("127.0.0.1:{}/rivers", zookeeper.plain)).await.expect("it responds");
        let who = |path: &'static str| {
            let found = nobody.get_acl(path);
            async move {
                let all = found.await.expect("it exists").0;
                all.iter().map(|acl| format!("{}:{}={}", acl.scheme(), acl.id(), acl.permission())).collect::<Vec<_>>()
            }
        };
        for path in ["/brokers/topics/vltava", "/brokers/ids/1", "/controller"] {
            assert_eq!(who(path).await, ["sasl:vltava=ALL", "world:anyone=READ"], "{path}");
        }
        for path in ["/vltava", "/vltava/log", "/config/users", "/config/brokers"] {
            assert_eq!(nobody.get_data(path).await.expect_err(path), Error::NoAuth, "{path}");
        }
    });
}
