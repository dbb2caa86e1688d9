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

            Usage: vltava transaction abort --partition <TOPIC:PARTITION> --producer <PRODUCER_ID> [TRANSACTIONAL_ID]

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

/// Creates transactional ids without a transaction.
fn initialize(world: &World, ids: impl IntoIterator<Item = String>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads");
    let client = runtime.block_on(Client::connect(world.bootstrap())).expect("the broker is running");
    for id in ids {
        runtime.block_on(client.fence_producer(id)).expect("a broker coordinates it");
    }
}

#[test]
fn idle_transactional_ids_are_deleted() {
    let world = World::start();
    assert!(world.run("transaction delete --prefix job-").ends_with("no transactional ids found\n"));
    for arguments in ["", "--prefix=", "job --prefix job", "job --idle=-1s"] {
        assert!(world.run(format!("transaction delete {arguments}").trim()).ends_with("exit 2\n"), "{arguments}");
    }
    world.run("topic create payments --partitions 2");
    initialize(&world, ["job", "job-1", "job-2", "jobs"].map(String::from));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the machine has threads");
    let producer = runtime.block_on(open(&world, "job-3"));
    check(
        &world,
        "transaction delete job
        transaction delete --prefix job- --idle 0s --dry-run --json
        transaction delete --prefix job- --idle 0s
        transaction delete job jobs job-1 --idle 0s",
        expect![[r#"
            $ transaction delete job
            skipped 1 transactional id (used within --idle): job
            vltava: some ids are in use: end their transactions, or lower --idle
            exit 1
            $ transaction delete --prefix job- --idle 0s --dry-run --json
            {"complete":true,"deleted":false,"denied":[],"not_found":[],"open":["job-3"],"recent":[],"transactional_ids":["job-1","job-2"]}
            $ transaction delete --prefix job- --idle 0s
            deleted 2 transactional ids: job-1, job-2
            skipped 1 transactional id (open transaction): job-3
            $ transaction delete job jobs job-1 --idle 0s
            deleted 2 transactional ids: job, jobs
            skipped 1 transactional id (not found): job-1
            vltava: some ids do not exist: see `vltava transaction list --all`
            exit 4
        "#]],
    );
    runtime.block_on(producer.commit_transaction()).expect("its id was kept");
}

#[test]
fn transactional_ids_are_deleted_in_pages_and_a_missing_coordinator_is_an_error() {
    let common = "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=0@127.0.0.1:PORT2\nlog.dirs=FOLDER\n\
                  vltava.http.listen=none\nlisteners=PLAINTEXT://127.0.0.1";
    let mut world = World::of_files(&[
        &format!("process.roles=broker,controller\nnode.id=0\n{common}:PORT0,CONTROLLER://127.0.0.1:PORT2\n"),
        &format!("process.roles=broker\nnode.id=1\n{common}:PORT1\n"),
    ]);
    while world.run("broker list").matches("alive").count() < 2 {
        assert!(world.is_within_timeout());
    }
    let created = world.run("topic create __transaction_state --replica-assignment 0,1");
    assert!(created.contains("2 partitions, 1 replica"), "{created}");
    // Those of one partition do not fit in one request.
    initialize(&world, (0..300).map(|number| format!("job-{number:030000}")));
    world.stop_node(1);
    let output = world.run("transaction delete --prefix job- --idle 0s");
    for part in ["deleted 150 transactional ids", "no coordinator responded for 1 of 2 partitions", "exit 1"] {
        assert!(output.contains(part), "{output}");
    }
}
