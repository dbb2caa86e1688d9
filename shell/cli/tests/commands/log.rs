//! Tests of JSON logging and dynamic log levels.

use crate::check;
use crate::world::World;
use expect_test::expect;
use serde_json::Value;
use std::time::Duration;

/// The first line of which this is true, once it is there.
fn wait_for(world: &World, what: &str, is_it: impl Fn(&Value) -> bool) -> Value {
    loop {
        let log = world.log();
        let (whole, _) = log.rsplit_once('\n').unwrap_or_default();
        let lines = whole.lines().map(|line| serde_json::from_str::<Value>(line).expect("every line is JSON"));
        if let Some(line) = lines.into_iter().find(&is_it) {
            return line;
        }
        assert!(world.is_within_timeout(), "no line reports {what}: {log}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn json_log_lines_have_context_fields() {
    let disks = ["one", "two"].map(|name| format!("{}/log-{}-{name}", env!("CARGO_TARGET_TMPDIR"), std::process::id()));
    let [one, two] = &disks;
    let world = World::with(&["--log-format", "json", "--set", &format!("log.dirs={one},{two}")]);
    world.run("topic create rivers --partitions 2");
    for disk in &disks {
        world.run(&format!("broker move-replicas 1 rivers:1 --to {disk}"));
    }
    let line = wait_for(&world, "a move", |line| {
        line["message"].as_str().is_some_and(|text| text.contains(" to log directory "))
    });
    assert_eq!((&line["topic"], &line["partition"]), (&"rivers".into(), &1.into()), "{line}");
    world.run("config alter --broker-logger 1 kafka.request.logger=DEBUG");
    world.run("topic describe rivers");
    let line = wait_for(&world, "a request", |line| line["client"] == "vltava-cli");
    assert_eq!(line["level"], "INFO");
    assert!(line["message"].as_str().is_some_and(|text| text.contains(" ms, ")), "{line}");
    drop(world);
    disks.iter().for_each(|disk| std::fs::remove_dir_all(disk).expect("it was the broker's"));
}

#[test]
fn its_level_is_changed_while_the_broker_runs() {
    let world = World::start();
    check(
        &world,
        "config describe --broker-logger 1
        config alter --broker-logger 1 root=DEBUG
        config describe --broker-logger 1
        config alter --broker-logger 1 root=LOUD
        config alter --broker-logger 1 rooot=DEBUG
        config delete --broker-logger 1 root
        kafka-configs --describe --entity-type broker-loggers --entity-name 1
        kafka-configs --alter --entity-type broker-loggers --entity-name 1 --add-config root=ERROR",
        expect![[r#"
            $ config describe --broker-logger 1
            NAME                  VALUE  FROM
            kafka.request.logger  WARN   broker's logger
            root                  INFO   broker's logger
            $ config alter --broker-logger 1 root=DEBUG
            altered broker-logger 1
            $ config describe --broker-logger 1
            NAME                  VALUE  FROM
            kafka.request.logger  WARN   broker's logger
            root                  DEBUG  broker's logger
            $ config alter --broker-logger 1 root=LOUD
            vltava: altering broker-logger `1`: Unknown level LOUD for logger root: use TRACE, DEBUG, INFO, WARN, ERROR or FATAL (INVALID_CONFIG)
            exit 1
            $ config alter --broker-logger 1 rooot=DEBUG
            vltava: altering broker-logger `1`: Logger rooot does not exist! There are root and kafka.request.logger (INVALID_CONFIG)
            exit 1
            $ config delete --broker-logger 1 root
            vltava: altering broker-logger `1`: Removing the log level of the root logger is not allowed (INVALID_REQUEST)
            exit 1
            $ kafka-configs --describe --entity-type broker-loggers --entity-name 1
            Dynamic configs for broker-logger 1 are:
              kafka.request.logger=WARN sensitive=false synonyms={}
              root=DEBUG sensitive=false synonyms={}
            $ kafka-configs --alter --entity-type broker-loggers --entity-name 1 --add-config root=ERROR
            Completed updating config for broker-logger 1.
        "#]],
    );
    let before = world.log();
    world.run("topic create rivers");
    world.run("topic delete rivers");
    assert_eq!(world.log(), before, "only errors are logged");
}
