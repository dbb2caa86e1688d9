//! Tests common configuration mistakes and omissions.

use crate::world::World;

#[test]
fn without_advertised_listeners_the_host_name_of_the_listener_is_advertised() {
    let world = World::of_files(&["listeners=PLAINTEXT://localhost:PORT0\nlog.dirs=FOLDER\nvltava.http.listen=none\n"]);
    let output = world.run("broker list");
    assert!(output.contains("localhost:"), "{output}");
}

#[test]
fn a_voter_without_the_controller_role_is_reported() {
    let set = ["node.id=1", "process.roles=broker", "controller.quorum.voters=1@127.0.0.1:9092", "log.dirs=unused"];
    let options = server::config::Options { set: set.map(str::to_owned).into(), ..Default::default() };
    let notes = server::config::Config::read(&options, &[]).expect("it is only a warning").notes;
    assert!(notes.iter().any(|note| note.contains("process.roles lacks `controller`")), "{notes:?}");
}

#[test]
fn browser_hosts_are_validated_while_the_console_is_off() {
    let set = ["vltava.console.mode=off", "vltava.console.hosts=https://registry.example", "log.dirs=unused"];
    let options = server::config::Options { set: set.map(str::to_owned).into(), ..Default::default() };
    assert!(server::config::Config::read(&options, &[]).is_err_and(|it| it.concat().contains("is not a host name")));
}

#[test]
fn a_broker_setting_on_a_topic_names_its_equivalent() {
    let output = World::start().run("topic create t --config log.retention.hours=1");
    assert!(output.contains("this is a broker setting; for a topic, set retention.ms"), "{output}");
}

#[test]
fn consume_sends_group_properties_to_the_coordinator() {
    let world = World::start();
    world.run("topic create t");
    world.run("produce t < one");
    let output = world.run("consume t --group g --from-beginning -n 1 -X session.timeout.ms=4000");
    assert!(output.contains("INVALID_SESSION_TIMEOUT"), "{output}");
}
