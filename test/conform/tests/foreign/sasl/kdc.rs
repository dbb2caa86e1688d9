//! An MIT KDC for the realm EXAMPLE.COM on loopback, with DNS lookups off.

use super::site::{Site, output};
use std::process::Command;
use vltava_process::{DEADLINE, Process};

const CONFIGURATION: &str = "
[libdefaults]
default_realm = EXAMPLE.COM
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
qualify_shortname = \"\"
rdns = false
udp_preference_limit = 1
[realms]
EXAMPLE.COM = {
    kdc = 127.0.0.1:9090
    kdc_listen = 127.0.0.1:9090
    kdc_tcp_listen = 127.0.0.1:9090
    database_name = /etc/kafka/principals
    key_stash_file = /etc/kafka/stash
    max_renewable_life = 1d
}
[logging]
default = STDERR
";

/// Each principal gets a keytab that is named after its first component.
pub fn start(site: &Site) -> Process {
    site.write("krb5.conf", CONFIGURATION);
    run(site, "kdb5_util create -s -P master");
    for principal in ["kafka/localhost", "other/localhost", "alice", "bob"] {
        run(site, &format!("kadmin.local addprinc -nokey +requires_preauth {principal}"));
        run(site, &format!("kadmin.local ktadd -k {}.keytab {principal}", principal.trim_end_matches("/localhost")));
    }
    let mut kdc = site.spawn("kdc", &mut tool(site, "krb5kdc -n"));
    kdc.wait_output("commencing operation", DEADLINE).expect("it is logged");
    kdc
}

pub fn run(site: &Site, line: &str) {
    output(&mut tool(site, line)).expect(line);
}

fn tool(site: &Site, line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = site.isolate(Command::new(words.next().expect("a line names a program")));
    command.args(words).env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default()));
    command.envs(["KRB5_CONFIG", "KRB5_KDC_PROFILE"].map(|variable| (variable, site.path("krb5.conf"))));
    command
}
