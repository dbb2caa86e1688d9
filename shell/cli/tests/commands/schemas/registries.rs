use super::{GAUGE, LISTENER, check, registry_address, with_gauges};
use crate::security::node::{BASE, Node};
use expect_test::expect;

#[test]
fn another_clusters_registry_is_used_by_its_url_until_it_stops() {
    let (mut external, mut node) = (with_gauges(), Node::new());
    let url = format!("http://{}", registry_address(&external));
    // The clients' variable is not a setting of the broker.
    node.write("server.properties", &format!("{BASE}{LISTENER}vltava.schema.registry.listen=off\n"));
    node.serve(&format!("env VLTAVA_SCHEMA_REGISTRY={url} vltava serve --config server.properties"));
    node.write("client.properties", &format!("schema.registry.url={url}\n"));
    node.write("url", &url);
    check(
        &node,
        r#"vltava schema list
        vltava schema list --schema-registry $(cat url) --bootstrap not-needed:1 --json
        vltava topic create gauges --command-config client.properties
        echo text | vltava produce gauges -q
        echo '{"river":"Elbe","cm":2}' | VLTAVA_SCHEMA_REGISTRY=$(cat url) vltava produce gauges -q --value-subject gauges-value
        read gauges --decode --command-config client.properties"#,
        expect![[r#"
            $ vltava schema list
            vltava: no schema registry found: cannot reach the schema registry at http://REGISTRY: Connection refused (os error); give the registry's URL with --schema-registry, VLTAVA_SCHEMA_REGISTRY or schema.registry.url
            exit 3
            $ vltava schema list --schema-registry $(cat url) --bootstrap not-needed:1 --json
            [{"deleted":false,"subject":"gauges-value"}]
            $ vltava topic create gauges --command-config client.properties
            created topic gauges, 1 partition, 1 replica
            $ echo text | vltava produce gauges -q
            $ echo '{"river":"Elbe","cm":2}' | VLTAVA_SCHEMA_REGISTRY=$(cat url) vltava produce gauges -q --value-subject gauges-value
            $ read gauges --decode --command-config client.properties
            text
            {"river":"Elbe","cm":2}
        "#]],
    );
    external.kill();
    let consume = "vltava consume gauges --from-beginning -e --group readers --command-config client.properties";
    let output = node.run(&format!("{consume} --decode --keep-undecodable || echo exit $?"));
    let failure = format!("cannot decode the value at offset 1 of gauges-0: cannot reach the schema registry at {url}");
    assert!(output.starts_with("text\nexit 3\n") && output.contains(&failure), "{output}");
    assert_eq!(node.run(&format!("{consume} --format %o")), "1\n");
}

#[test]
fn only_the_clusters_own_registry_gets_its_credentials_unasked() {
    let mut node = Node::new();
    node.write("server.properties", &format!("{BASE}{LISTENER}"));
    node.write("gauge.avsc", GAUGE);
    node.run("vltava secure --config server.properties --host localhost");
    node.serve("vltava serve --config secure/server.properties");
    let admin = "--command-config secure/client.properties --timeout 60";
    node.run(&format!("vltava schema register gauges-value gauge.avsc {admin}"));
    let url = format!("https://{}", registry_address(&node).replace("127.0.0.1", "localhost"));
    let named = format!("vltava schema list {admin} --schema-registry {url}");
    node.refuse(&named, "add its CA to schema.registry.ssl.truststore.location");
    let trusting = format!("{named} -X schema.registry.ssl.truststore.location=secure/authority.pem");
    node.refuse(&trusting, "check basic.auth.user.info");
    assert!(node.run(&format!("{trusting} -X basic.auth.credentials.source=SASL_INHERIT")).contains("gauges-value"));
    node.run(&format!("echo hush | vltava user add alice --password-file - {admin}"));
    let as_alice = trusting.replace("schema list", "schema show gauges-value") + " -X basic.auth.user.info=alice:hush";
    node.refuse(&as_alice, "(error 40301)");
}

#[test]
fn the_clusters_registry_is_found_on_a_configured_port_and_from_a_second_listener() {
    let spare = Node::new();
    let configured = format!("{LISTENER}vltava.schema.registry.listen={}\n", spare.address);
    let second = format!(
        "listeners=FIRST://{},PLAINTEXT://ADDRESS\nlistener.security.protocol.map=FIRST:PLAINTEXT,PLAINTEXT:PLAINTEXT\n",
        spare.address
    );
    for settings in [configured, second] {
        assert_eq!(Node::started(&[&settings]).run("vltava schema list --json --timeout 60").trim(), "[]");
    }
}
