import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidTxnStateException;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/**
 * The continuous load of a live migration. Any error that reaches a client ends the process with status 1,
 * except the one that {@code commit} describes.
 *
 * <p>The arguments are the group types that the cluster supports, and the property {@code interval.ms} is the time between writes.
 * The files are in the working directory:
 *
 * <ul>
 *   <li>{@code client.properties} configures all clients.
 *   <li>{@code history.jsonl} receives the operations of the producers and consumer groups, for the history checker. The share group,
 *       the Streams application and the compacted topic are checked here.
 *   <li>{@code progress} receives a line with the time, the client and the partition whenever a client makes progress.
 *   <li>{@code round}: when its contents change, one member of each group is replaced.
 *   <li>{@code stop}: once it exists, the producers stop, the readers catch up, and the process exits.
 * </ul>
 */
public final class LiveLoad {
    private static final String EVENTS = "live-events";
    private static final String ORDERS = "live-orders";
    private static final String TABLE = "live-table";
    private static final String COUNTS = "live-counts";
    private static final String TRANSACTIONAL_ID = "live-transactions";
    private static final int PARTITIONS = 3;
    private static final Duration INTERVAL = Duration.ofMillis(Long.getLong("interval.ms"));

    private static final PrintStream HISTORY = open("history.jsonl");
    private static final PrintStream PROGRESS = open("progress");
    /** The offset after the last acknowledged record that a read_committed consumer receives. */
    private static final Map<TopicPartition, Long> ENDS = new ConcurrentHashMap<>();
    private static final CountDownLatch PRODUCING = new CountDownLatch(2);
    private static final List<Thread> THREADS = new ArrayList<>();
    private static volatile boolean stopping;
    private static volatile String round = "";

    private interface Task {
        void run() throws Exception;
    }

    /** One run of a group member, which leaves when {@code stays} returns false. */
    private interface Member {
        void run(String who, BooleanSupplier stays, Runnable received);
    }

    private LiveLoad() {}

    public static void main(String[] arguments) {
        guarded(() -> run(Set.of(arguments)));
        Runtime.getRuntime().halt(0);
    }

    private static void run(Set<String> groupTypes) throws Exception {
        start("producer", LiveLoad::produce);
        start("transactions", LiveLoad::transact);
        start("compaction", LiveLoad::compact);
        start("streams", () -> count(groupTypes.contains("streams") ? "streams" : "classic"));
        for (String type : List.of("classic", "consumer")) {
            if (groupTypes.contains(type)) {
                var group = new ConsumerGroup(type);
                startGroup(type, group::consume, group::isDone);
            }
        }
        if (groupTypes.contains("share")) {
            var group = new ShareGroup();
            startGroup("share", group::consume, group::isDone);
        }
        while (!Files.exists(Path.of("stop"))) {
            round = Files.readString(Path.of("round"));
            Thread.sleep(INTERVAL.toMillis());
        }
        stopping = true;
        for (Thread thread : THREADS) {
            thread.join();
        }
        audit();
    }

    private static void start(String name, Task task) {
        var thread = new Thread(() -> guarded(task), name);
        THREADS.add(thread);
        thread.start();
    }

    /** Starts a permanent member, and one that is replaced in each round. */
    private static void startGroup(String type, Member member, BooleanSupplier isDone) {
        start(type, () -> member.run(type, () -> !isDone.getAsBoolean(), () -> {}));
        start(type + "-joiner", () -> {
            for (int run = 0; !stopping; run++) {
                String joined = round;
                member.run(type + "-" + run, () -> !stopping && joined.equals(round), () -> progress(type + "-joined-" + joined, 0));
            }
        });
    }

    private static void guarded(Task task) {
        try {
            task.run();
        } catch (Throwable error) {
            fail(error);
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        System.err.println("fatal error in " + Thread.currentThread().getName() + ": " + error);
        Runtime.getRuntime().halt(1);
    }

    private static void produce() throws Exception {
        try (var producer = new KafkaProducer<String, String>(options(Map.of("compression.type", "gzip")))) {
            for (long number = 0; !stopping; number++) {
                for (var partition : partitions(EVENTS)) {
                    send(producer, "producer", partition, number, null);
                }
                Thread.sleep(INTERVAL.toMillis());
            }
        }
        PRODUCING.countDown();
    }

    /** Aborts every third transaction. */
    private static void transact() throws Exception {
        var producer = transactionalProducer();
        for (long number = 0; !stopping; number++) {
            String name = "\"transaction\":\"t" + number + "\"";
            producer.beginTransaction();
            Map<TopicPartition, Future<RecordMetadata>> results = new HashMap<>();
            for (var partition : partitions(ORDERS)) {
                results.put(partition, send(producer, "transactions", partition, number, name));
            }
            producer.flush();
            boolean commits = number % 3 != 1;
            if (!commits) {
                producer.abortTransaction();
            } else if (commit(producer)) {
                for (var result : results.entrySet()) {
                    ENDS.put(result.getKey(), result.getValue().get().offset() + 1);
                }
            } else {
                // Its successor aborts the transaction.
                producer.close(Duration.ZERO);
                producer = transactionalProducer();
                commits = false;
            }
            log("transactions", "ended", name + ",\"committed\":" + commits);
            progress("transactions", 0);
            Thread.sleep(INTERVAL.toMillis());
        }
        producer.close();
        PRODUCING.countDown();
    }

    private static KafkaProducer<String, String> transactionalProducer() {
        var producer = new KafkaProducer<String, String>(options(Map.of("transactional.id", TRANSACTIONAL_ID)));
        producer.initTransactions();
        return producer;
    }

    /**
     * False if a former coordinator refused the commit. A Kafka node does so from its outdated state until it learns that it has been
     * replaced. The current coordinator must still have the transaction.
     */
    private static boolean commit(KafkaProducer<String, String> producer) throws Exception {
        try {
            producer.commitTransaction();
            return true;
        } catch (InvalidTxnStateException error) {
            try (var admin = Admin.create(options(Map.of()))) {
                var state = admin.describeTransactions(List.of(TRANSACTIONAL_ID)).description(TRANSACTIONAL_ID).get().state();
                require(state == TransactionState.ONGOING, "a commit failed with " + error + ", and the transaction is " + state);
            }
            return false;
        }
    }

    private static Future<RecordMetadata> send(
            KafkaProducer<String, String> producer, String who, TopicPartition partition, long number, String transaction) {
        String fields = place(partition) + ",\"number\":" + number;
        log(who, "send", transaction == null ? fields : fields + "," + transaction);
        var record = new ProducerRecord<>(partition.topic(), partition.partition(), "" + partition.partition(), who + " " + number);
        return producer.send(record, (result, error) -> {
            if (error != null) {
                fail(error);
            }
            log(who, "acked", fields + ",\"offset\":" + (result.hasOffset() ? result.offset() : "null"));
            if (transaction == null) {
                // This topic has no other writer, so each record's offset is its number.
                ENDS.put(partition, number + 1);
                progress(who, partition.partition());
            }
        });
    }

    /** Overwrites and deletes a few keys, and compares the compacted topic with what was written. */
    private static void compact() throws Exception {
        Map<String, String> expected = new HashMap<>();
        try (var producer = new KafkaProducer<String, String>(options(Map.of())); var reader = reader()) {
            for (int number = 1; !stopping; number++) {
                String key = "key " + number % 3;
                String value = number % 7 == 0 ? null : "value " + number;
                producer.send(new ProducerRecord<>(TABLE, number % PARTITIONS, key, value)).get();
                expected.compute(key, (same, old) -> value);
                if (number % 4 == 0) {
                    Map<String, String> actual = new HashMap<>();
                    int count = readAll(reader, TABLE, records -> records.forEach(one -> actual.compute(one.key(), (same, old) -> one.value())));
                    require(actual.equals(expected), TABLE + " holds " + actual + " instead of " + expected);
                    if (count < number) {
                        progress("compaction", 0);
                    }
                }
                Thread.sleep(INTERVAL.toMillis());
            }
        }
    }

    /** A Streams application counts the events of each partition exactly once, so each count follows the previous one. */
    private static void count(String protocol) {
        var builder = new StreamsBuilder();
        builder.stream(EVENTS).groupByKey().count().toStream().mapValues(count -> Long.toString(count)).to(COUNTS);
        var options = options(Map.of(
                "application.id", "live-streams",
                "group.protocol", protocol,
                "processing.guarantee", "exactly_once_v2",
                "commit.interval.ms", 2 * INTERVAL.toMillis(),
                "transaction.timeout.ms", 60_000,
                "replication.factor", 3,
                "statestore.cache.max.bytes", 0,
                "state.dir", "streams-state",
                "dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class));
        options.keySet().removeIf(key -> key.toString().endsWith("serializer"));
        options.putAll(Map.of("default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class));
        try (var streams = new KafkaStreams(builder.build(), options); var reader = reader()) {
            streams.setUncaughtExceptionHandler(error -> {
                // See `commit`. The counts still have to be exact.
                if (Stream.iterate(error, Objects::nonNull, Throwable::getCause).anyMatch(InvalidTxnStateException.class::isInstance)) {
                    return StreamThreadExceptionResponse.REPLACE_THREAD;
                }
                fail(error);
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
            reader.assign(partitions(COUNTS));
            Map<TopicPartition, Long> counts = new HashMap<>();
            while (!hasReached(counts, EVENTS)) {
                for (var record : reader.poll(INTERVAL)) {
                    int partition = Integer.parseInt(record.key());
                    long expected = counts.merge(new TopicPartition(EVENTS, partition), 1L, Long::sum);
                    require(Long.parseLong(record.value()) == expected, "count " + expected + " of " + partition + " is " + record.value());
                    progress("streams", partition);
                }
            }
        }
    }

    /** A group of the classic or the consumer protocol that reads both topics and commits. */
    private static final class ConsumerGroup {
        private final String protocol;
        private final String field;
        private final Map<TopicPartition, Long> reached = new ConcurrentHashMap<>();

        ConsumerGroup(String protocol) {
            this.protocol = protocol;
            field = ",\"group\":\"live-" + protocol + "\"";
        }

        boolean isDone() {
            return hasReached(reached, EVENTS) && hasReached(reached, ORDERS);
        }

        void consume(String who, BooleanSupplier stays, Runnable received) {
            var options = readerOptions();
            options.putAll(Map.of("group.id", "live-" + protocol, "group.protocol", protocol));
            if (protocol.equals("classic")) {
                options.put("heartbeat.interval.ms", 1000);
            }
            Map<TopicPartition, OffsetAndMetadata> uncommitted = new HashMap<>();
            try (var consumer = new KafkaConsumer<String, String>(options)) {
                consumer.subscribe(List.of(EVENTS, ORDERS), new ConsumerRebalanceListener() {
                    @Override
                    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                        partitions.forEach(partition -> log(who, "assigned", place(partition) + field));
                    }

                    @Override
                    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                        partitions.forEach(partition -> log(who, "revoked", place(partition)));
                        uncommitted.keySet().removeAll(partitions);
                    }

                    @Override
                    public void onPartitionsLost(Collection<TopicPartition> partitions) {
                        fail(new AssertionError("the coordinator has removed the member " + who));
                    }
                });
                long commitDue = 0;
                while (stays.getAsBoolean()) {
                    var records = consumer.poll(INTERVAL);
                    logPolled(who, records);
                    for (var record : records) {
                        var partition = new TopicPartition(record.topic(), record.partition());
                        uncommitted.put(partition, new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), ""));
                        reached.merge(partition, record.offset() + 1, Math::max);
                        if (record.topic().equals(EVENTS)) {
                            progress(protocol, record.partition());
                        }
                    }
                    if (!records.isEmpty() && now() > commitDue && commit(consumer, who, uncommitted)) {
                        commitDue = now() + 1_000_000;
                        received.run();
                    }
                }
            }
        }

        private boolean commit(KafkaConsumer<String, String> consumer, String who, Map<TopicPartition, OffsetAndMetadata> offsets) {
            Consumer<String> logAll = event -> offsets.forEach(
                    (partition, offset) -> log(who, event, place(partition) + field + ",\"offset\":" + offset.offset()));
            logAll.accept("committing");
            try {
                consumer.commitSync(Map.copyOf(offsets));
            } catch (CommitFailedException | RebalanceInProgressException rebalancing) {
                return false;
            }
            logAll.accept("committed");
            offsets.clear();
            return true;
        }
    }

    /** Every event must be delivered, and none after its acknowledgement was confirmed. */
    private static final class ShareGroup {
        private final Set<String> delivered = ConcurrentHashMap.newKeySet();
        private final Set<String> confirmed = ConcurrentHashMap.newKeySet();
        private final Map<TopicPartition, Long> counts = new ConcurrentHashMap<>();

        boolean isDone() {
            return hasReached(counts, EVENTS);
        }

        void consume(String who, BooleanSupplier stays, Runnable received) {
            var options = options(Map.of("group.id", "live-share", "share.acknowledgement.mode", "explicit"));
            try (var consumer = new KafkaShareConsumer<String, String>(options)) {
                consumer.subscribe(List.of(EVENTS));
                consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                    if (error == null) {
                        offsets.forEach((partition, all) -> all.forEach(offset -> confirmed.add(partition.partition() + "@" + offset)));
                    }
                });
                while (stays.getAsBoolean()) {
                    var records = consumer.poll(INTERVAL);
                    for (var record : records) {
                        String position = record.partition() + "@" + record.offset();
                        require(record.value().equals("producer " + record.offset()), who + " received " + record);
                        require(!confirmed.contains(position), who + " received " + position + " after its acknowledgement");
                        if (delivered.add(position)) {
                            counts.merge(new TopicPartition(EVENTS, record.partition()), 1L, Long::sum);
                            progress("share", record.partition());
                        }
                        consumer.acknowledge(record);
                        received.run();
                    }
                }
            }
        }
    }

    /** Whether the producers have finished, and a reader has received everything that they wrote to the topic. */
    private static boolean hasReached(Map<TopicPartition, Long> positions, String topic) {
        return PRODUCING.getCount() == 0
                && partitions(topic).stream().allMatch(partition -> positions.getOrDefault(partition, 0L) >= ENDS.get(partition));
    }

    private static void audit() {
        try (var reader = reader()) {
            for (String topic : List.of(EVENTS, ORDERS)) {
                partitions(topic).forEach(partition -> log("audit", "assigned", place(partition)));
                readAll(reader, topic, records -> logPolled("audit", records));
                for (var partition : partitions(topic)) {
                    log("audit", "bounds", place(partition) + ",\"start\":0,\"end\":" + reader.position(partition));
                }
            }
        }
    }

    /** Returns the number of records. */
    private static int readAll(KafkaConsumer<String, String> reader, String topic, Consumer<ConsumerRecords<String, String>> sink) {
        reader.assign(partitions(topic));
        reader.seekToBeginning(partitions(topic));
        var ends = reader.endOffsets(partitions(topic));
        int count = 0;
        while (ends.entrySet().stream().anyMatch(end -> reader.position(end.getKey()) < end.getValue())) {
            var records = reader.poll(INTERVAL);
            sink.accept(records);
            count += records.count();
        }
        return count;
    }

    private static KafkaConsumer<String, String> reader() {
        return new KafkaConsumer<>(readerOptions());
    }

    private static Properties readerOptions() {
        return options(Map.of("auto.offset.reset", "earliest", "isolation.level", "read_committed", "enable.auto.commit", false));
    }

    private static Properties options(Map<String, Object> extra) {
        var options = new Properties();
        try (var file = Files.newBufferedReader(Path.of("client.properties"))) {
            options.load(file);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        for (String part : List.of("key", "value")) {
            options.put(part + ".serializer", StringSerializer.class);
            options.put(part + ".deserializer", StringDeserializer.class);
        }
        options.putAll(extra);
        return options;
    }

    private static List<TopicPartition> partitions(String topic) {
        return IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(topic, index)).toList();
    }

    private static void logPolled(String who, ConsumerRecords<String, String> records) {
        for (var partition : records.partitions()) {
            var entries = records.records(partition).stream().map(one -> "[" + one.offset() + ",\"" + one.value().replace(" ", "\",") + "]");
            log(who, "polled", place(partition) + ",\"records\":" + entries.collect(Collectors.joining(",", "[", "]")));
        }
    }

    private static String place(TopicPartition partition) {
        return "\"topic\":\"" + partition.topic() + "\",\"partition\":" + partition.partition();
    }

    private static void log(String who, String event, String fields) {
        HISTORY.println("{\"at\":" + now() + ",\"who\":\"" + who + "\",\"event\":\"" + event + "\"," + fields + "}");
    }

    private static synchronized void progress(String client, int partition) {
        PROGRESS.println(now() + " " + client + " " + partition);
    }

    private static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    private static PrintStream open(String path) {
        try {
            return new PrintStream(Files.newOutputStream(Path.of(path)), true, StandardCharsets.UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static void require(boolean holds, String what) {
        if (!holds) {
            throw new AssertionError(what);
        }
    }
}
