//! Tests of inspecting and aborting open transactions.

use crate::check;
use crate::world::World;
use expect_test::expect;
use vltava_client::{Client, Options, PartitionIndex, ProducerOptions, ProducerRecord};

/// A producer with an open transaction in both partitions of a topic.
pub async fn open(world: &World, id: &str) -> vltava_client::Producer {
    let client = Client::connect(world.bootstrap()).await.expect("the broker is running");
    let cluster = Options { client_id: "billing".into(), ..Options::default() };
    let options = ProducerOptions { transactional_id: Some(id.into()), cluster, ..ProducerOptions::default() };
    let producer = client.producer(options);
    producer.init_transactions().await.expect("the broker coordinates it");
    producer.begin_transaction().expect("none is open");
    for partition in 0..2 {
        let record = ProducerRecord {
            topic: "payments".into(),
            partition: Some(PartitionIndex(partition)),
            value: Some("x".into()),
            ..ProducerRecord::default()
        };
        producer.send(record).await.expect("there is capacity").await.expect("the broker accepts it");
    }
    producer
}

#[test]
fn an_open_transaction_is_listed_and_aborted() {
    let world = World::start();
    check(
        &world,
        "topic create payments --partitions 2
        transaction list
        transaction list --all
        transaction describe payer",
        expect![[r#"
            $ topic create payments --partitions 2
            created topic payments, 2 partitions, 1 replica
            $ transaction list
            no open transactions found
            $ transaction list --all
            no transactional ids found
            $ transaction describe payer
            vltava: transactional id `payer` does not exist: see `vltava transaction list --all`
            exit 4
        "#]],
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads");
    let producer = runtime.block_on(open(&world, "payer"));
    // Column widths depend on the ages, so only check for words.
    let tables =
        ["transaction list", "kafka-transactions describe --transactional-id payer"].map(|line| world.run(line));
    for word in ["TRANSACTIONAL ID", "payer", "Ongoing", "vltava at 127.0.0.1", "payments-0, payments-1"] {
        assert!(tables[0].contains(word), "{word} is missing in {}", tables[0]);
    }
    for word in ["CoordinatorId", "payer", "Ongoing", "60000", "payments-0,payments-1"] {
        assert!(tables[1].contains(word), "{word} is missing in {}", tables[1]);
    }
    check(
        &world,
        "transaction list --json
        transaction list --longer-than 1h
        transaction describe payer
        transaction describe pair
        transaction find-hanging
        transaction find-hanging --longer-than 0s payments
        transaction abort pair
        transaction abort payer --dry-run
        kafka-transactions list
        kafka-transactions list --duration-filter 3600000
        kafka-transactions describe --transactional-id nope
        kafka-transactions describe-producers --topic payments --partition 0
        kafka-transactions find-hanging --broker-id 1
        kafka-transactions find-hanging
        kafka-transactions
        kafka-transactions abort --topic payments --partition 0 --start-offset 9
        transaction abort payer
        transaction abort payer
        transaction list
        consume payments --from-beginning --read-committed --exit-at-end",
        expect![[r#"
            $ transaction list --json
            [{"age_ms":AGE,"client":"vltava at 127.0.0.1","partitions":["payments-0","payments-1"],"producer":0,"state":"Ongoing","transactional_id":"payer"}]
            $ transaction list --longer-than 1h
            no open transactions found
            $ transaction describe payer
            transaction  payer
            state        Ongoing
            client       vltava at 127.0.0.1
            producer     0, epoch 0
            timeout      1m 0s
            open for     AGE
            partitions   payments-0 payments-1
            $ transaction describe pair
            vltava: transactional id `pair` does not exist: see `vltava transaction list --all`
            exit 4
            $ transaction find-hanging
            no hanging transactions found
            $ transaction find-hanging --longer-than 0s payments
            no hanging transactions found
            $ transaction abort pair
            vltava: transactional id `pair` does not exist: see `vltava transaction list --all`
            exit 4
            $ transaction abort payer --dry-run
            would abort the transaction of payer (client vltava at 127.0.0.1)
            $ kafka-transactions list
            TransactionalId	Coordinator	ProducerId	TransactionState
            payer          	1          	0         	Ongoing
            $ kafka-transactions list --duration-filter 3600000
            TransactionalId	Coordinator	ProducerId	TransactionState
            $ kafka-transactions describe --transactional-id nope
            vltava: transactional id `nope` does not exist
            exit 4
            $ kafka-transactions describe-producers --topic payments --partition 0
            ProducerId	ProducerEpoch	LatestCoordinatorEpoch	LastSequence	LastTimestamp	CurrentTransactionStartOffset
            0         	0            	-1                    	0           	MOMENT	0
            $ kafka-transactions find-hanging --broker-id 1
            Topic	Partition	ProducerId	ProducerEpoch	CoordinatorEpoch	StartOffset	LastTimestamp	Duration(min)
            $ kafka-transactions find-hanging
            vltava: kafka-transactions: find-hanging requires --broker-id or --topic
            exit 2
            $ kafka-transactions
            vltava: kafka-transactions: specify exactly one of list, describe, describe-producers, abort, find-hanging, forceTerminateTransaction
            exit 2
            $ kafka-transactions abort --topic payments --partition 0 --start-offset 9
            vltava: Could not find any open transactions of that kind on partition payments-0
            exit 4
            $ transaction abort payer
            aborted the transaction of payer (client vltava at 127.0.0.1)
            $ transaction abort payer
            payer has no open transaction
            $ transaction list
            no open transactions found
            $ consume payments --from-beginning --read-committed --exit-at-end
        "#]],
    );
    let ended = runtime.block_on(producer.commit_transaction());
    assert!(ended.is_err(), "an operator has aborted it");
}

#[test]
fn a_transaction_is_aborted_in_a_single_partition() {
    let world = World::start();
    check(
        &world,
        "topic create payments --partitions 2",
        expect![[r#"
        $ topic create payments --partitions 2
        created topic payments, 2 partitions, 1 replica
    "#]],
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads");
    let _producer = runtime.block_on(open(&world, "payer"));
    check(
        &world,
        "transaction abort --partition payments:0 --producer 7
        transaction abort --partition payments:0
        transaction abort --partition payments --producer 0
        transaction abort --partition payments:0 --producer 0
        transaction abort --partition payments:0 --producer 0
        kafka-transactions abort --topic payments --partition 1 --producer-id 0 --producer-epoch 0 --coordinator-epoch 0
        kafka-transactions describe-producers --topic payments --partition 1",
        expect![[r#"
            $ transaction abort --partition payments:0 --producer 7
            vltava: producer 7 has no transaction open in payments-0
            exit 4
            $ transaction abort --partition payments:0
            error: the following required arguments were not provided:
              --producer <PRODUCER_ID>

            Usage: vltava transaction abort --partition <TOPIC:PARTITION> --producer <PRODUCER_ID> --bootstrap <HOST:PORT> [TRANSACTIONAL_ID]

            For more information, try '--help'.
            exit 2
            $ transaction abort --partition payments --producer 0
            vltava: --partition must select exactly one partition: TOPIC:PARTITION
            exit 2
            $ transaction abort --partition payments:0 --producer 0
            aborted the transaction of producer 0 in payments-0
            $ transaction abort --partition payments:0 --producer 0
            vltava: producer 0 has no transaction open in payments-0
            exit 4
            $ kafka-transactions abort --topic payments --partition 1 --producer-id 0 --producer-epoch 0 --coordinator-epoch 0
            $ kafka-transactions describe-producers --topic payments --partition 1
            ProducerId	ProducerEpoch	LatestCoordinatorEpoch	LastSequence	LastTimestamp	CurrentTransactionStartOffset
            0         	0            	0                     	0           	MOMENT	None
        "#]],
    );
}
