//! Compares the Rust client's partitioners with librdkafka's, which kcat uses.

use conform_suite::broker::Broker;
use std::process::Command;
use types::Rng;
use vltava_client::LibrdkafkaPartitioner;

const KEYS: usize = 100_000;
const PARTITIONS: i32 = 11;

#[test]
#[ignore = "needs third-party clients"]
fn every_key_goes_where_librdkafka_sends_it() {
    let (broker, mut rng) = (Broker::start(&[&format!("num.partitions={PARTITIONS}")]), Rng::new(1));
    // Any byte above the delimiters, and also empty and null keys.
    let mut key = || Vec::from_iter((0..rng.below(40)).map(|_| 11 + u8::try_from(rng.below(245)).expect("a byte")));
    let keys = Vec::from_iter((0..KEYS).map(|at| (at % 1000 > 0).then(&mut key)));
    let line = |(at, key): (usize, &Option<Vec<u8>>)| {
        let key = key.as_ref().map(|key| [key, &b"\t"[..]].concat()).unwrap_or_default();
        [key, format!("{at}\n").into_bytes()].concat()
    };
    let file = broker.directory().join("keys");
    std::fs::write(&file, Vec::from_iter(keys.iter().enumerate().flat_map(line))).expect("the directory is writable");
    for (name, partitioner) in LibrdkafkaPartitioner::NAMED.iter().filter(|(name, _)| *name != "random") {
        let kcat = |arguments: &[&str]| {
            let output = Command::new("kcat").args(["-b", &broker.bootstrap(), "-t", name]).args(arguments).output();
            String::from_utf8(output.expect("kcat is installed").stdout).expect("only numbers")
        };
        kcat(&["-P", "-K", "\t", "-X", &format!("partitioner={name}"), "-l", &file.display().to_string()]);
        let mut compared = 0;
        for line in kcat(&["-C", "-e", "-f", "%s %p %K\n"]).lines() {
            let numbers = Vec::from_iter(line.split(' ').map(|number| number.parse::<i32>().expect("a number")));
            let key = keys[usize::try_from(numbers[0]).expect("an index")].as_deref().filter(|_| numbers[2] >= 0);
            let ours = partitioner.partition_of(key, PARTITIONS);
            assert!(ours.map_or(numbers[2] <= 0, |ours| ours.0 == numbers[1]), "{name}: {key:?}");
            compared += 1;
        }
        assert_eq!(compared, KEYS, "{name}");
    }
}
