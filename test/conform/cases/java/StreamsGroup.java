import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.DescribeStreamsGroupsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.StreamsGroupDescription;
import org.apache.kafka.clients.admin.StreamsGroupMemberAssignment.TaskIds;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/**
 * Counts words exactly once with group.protocol=streams, while application instances and brokers are killed.
 *
 * <p>Without arguments this is the driver, which starts the instances as processes. It prints "restart N" to have broker N
 * killed and restarted, and waits for a line on its input.
 */
public final class StreamsGroup {
    private static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    private static final String GROUP = "word-count";
    private static final int PARTITIONS = 4;
    private static final int WORDS = 16;
    private static final Duration STEP_MAX = Duration.ofSeconds(120);

    private final Admin admin = Admin.create(Map.of("bootstrap.servers", BOOTSTRAP));
    private final KafkaProducer<String, String> producer =
            new KafkaProducer<>(Map.of("bootstrap.servers", BOOTSTRAP), new StringSerializer(), new StringSerializer());
    private final KafkaConsumer<String, String> consumer = new KafkaConsumer<>(
            Map.of("bootstrap.servers", BOOTSTRAP, "auto.offset.reset", "earliest", "isolation.level", "read_committed"),
            new StringDeserializer(),
            new StringDeserializer());
    private final List<Process> instances = new ArrayList<>();
    private final Map<String, Long> counts = new HashMap<>();
    private long produced;
    private long counted;

    public static void main(String[] arguments) {
        // The clients' threads would keep the process alive.
        try {
            if (arguments.length > 0) {
                runInstance(arguments[0]);
            } else {
                new StreamsGroup().drive();
            }
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    private void drive() throws Exception {
        var topics = List.of(new NewTopic("words", PARTITIONS, (short) 3), new NewTopic("counts", 1, (short) 3));
        admin.createTopics(topics).all().get();
        consumer.assign(List.of(new TopicPartition("counts", 0)));
        startInstance();
        startInstance();
        awaitStable(Set.of(0, 1));
        var group = admin.listGroups().all().get().stream().filter(it -> it.groupId().equals(GROUP)).findAny();
        check(group.orElseThrow().type().orElseThrow() == GroupType.STREAMS, "the group is " + group);

        instances.get(0).destroyForcibly().waitFor();
        startInstance();
        awaitStable(Set.of(1, 2));

        restartBroker(describe().coordinator().id());
        awaitStable(Set.of(1, 2));

        // A rebalance across a change of coordinator.
        int coordinator = describe().coordinator().id();
        instances.get(1).destroyForcibly().waitFor();
        restartBroker(coordinator);
        awaitStable(Set.of(2));

        producer.flush();
        await("all " + produced + " words are counted", false, () -> counted >= produced);
        instances.get(2).getOutputStream().close();
        await("the last instance has left", false, () -> isIn(describe(), GroupState.EMPTY));
        consume();
        check(counted == produced, "counted " + counted + " of " + produced + " words");
        admin.deleteStreamsGroups(List.of(GROUP)).all().get();
        System.out.println("counted " + counted + " words exactly once");
    }

    private void startInstance() throws IOException {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        String number = Integer.toString(instances.size());
        var command = List.of(java, "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx256m",
                "-cp", System.getProperty("java.class.path"), "StreamsGroup", number);
        instances.add(new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start());
    }

    private static void restartBroker(int id) throws IOException {
        System.out.println("restart " + id);
        check(System.in.read() == '\n', "broker " + id + " was not restarted");
    }

    /** Waits until exactly these instances run all tasks, and until they have counted what was produced by then. */
    private void awaitStable(Set<Integer> numbers) {
        await("instances " + numbers + " run all tasks", produced > 0, () -> {
            var group = describe();
            if (!isIn(group, GroupState.STABLE)) {
                return false;
            }
            // An instance's endpoint has its number as the port, plus one.
            var running = group.members().stream().map(it -> it.userEndpoint().orElseThrow().port() - 1);
            if (!running.collect(Collectors.toSet()).equals(numbers)) {
                return false;
            }
            int active = group.members().stream().mapToInt(it -> size(it.assignment().activeTasks())).sum();
            int standby = group.members().stream().mapToInt(it -> size(it.assignment().standbyTasks())).sum();
            check(active == 2 * PARTITIONS && standby == (numbers.size() - 1) * PARTITIONS, "wrong tasks in " + group);
            return true;
        });
        long target = produced;
        await("instances " + numbers + " make progress", true, () -> counted > target);
    }

    private static int size(List<TaskIds> tasks) {
        return tasks.stream().mapToInt(ids -> ids.partitions().size()).sum();
    }

    private static boolean isIn(StreamsGroupDescription group, GroupState state) {
        return group != null && group.groupState() == state;
    }

    /** Returns null while the group does not exist. */
    private StreamsGroupDescription describe() {
        // Kafka 4.3 cannot print a description without the authorized operations.
        var options = new DescribeStreamsGroupsOptions().includeAuthorizedOperations(true);
        try {
            return admin.describeStreamsGroups(List.of(GROUP), options).all().get().get(GROUP);
        } catch (ExecutionException | InterruptedException error) {
            return null;
        }
    }

    private void await(String what, boolean produces, BooleanSupplier condition) {
        long start = System.nanoTime();
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() - start > STEP_MAX.toNanos()) {
                String progress = "counted " + counted + " of " + produced + " in " + describe();
                throw new AssertionError("timed out waiting until " + what + ": " + progress);
            }
            for (int i = 0; produces && i < 4; i++, produced++) {
                producer.send(new ProducerRecord<>("words", Long.toString(produced), "word" + produced % WORDS));
            }
            consume();
        }
        System.out.println(what + " after " + (System.nanoTime() - start) / 1_000_000 + " ms");
    }

    /** Without a cache, each word's committed counts are 1, 2, 3 and so on. */
    private void consume() {
        for (var record : consumer.poll(Duration.ofMillis(200))) {
            long expected = counts.merge(record.key(), 1L, Long::sum);
            check(Long.parseLong(record.value()) == expected, "expected count " + expected + " in " + record);
            counted++;
        }
    }

    private static void check(boolean condition, String failure) {
        if (!condition) {
            throw new AssertionError(failure);
        }
    }

    /** Runs until its input is closed, so that it never outlives the driver. */
    private static void runInstance(String number) throws IOException {
        var options = new Properties();
        options.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, BOOTSTRAP);
        options.put(StreamsConfig.APPLICATION_ID_CONFIG, GROUP);
        options.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, "streams");
        options.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        options.put(StreamsConfig.producerPrefix("transaction.timeout.ms"), 8000);
        options.put(StreamsConfig.NUM_STREAM_THREADS_CONFIG, 2);
        options.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 500);
        // A thread revokes tasks only between polls, which a backlog would delay on a busy machine.
        options.put(StreamsConfig.consumerPrefix("max.poll.records"), 20);
        options.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        options.put(StreamsConfig.REPLICATION_FACTOR_CONFIG, 3);
        // Only advertised: nothing listens on it or connects to it.
        options.put(StreamsConfig.APPLICATION_SERVER_CONFIG, "instance.invalid:" + (Integer.parseInt(number) + 1));
        options.put(StreamsConfig.STATE_DIR_CONFIG, Files.createDirectory(Path.of("instance-" + number)).toString());
        options.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        options.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        options.put(
                StreamsConfig.DSL_STORE_SUPPLIERS_CLASS_CONFIG,
                BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        var builder = new StreamsBuilder();
        builder.<String, String>stream("words")
                .groupBy((key, word) -> word)
                .count()
                .toStream()
                .mapValues(count -> Long.toString(count))
                .to("counts");
        var streams = new KafkaStreams(builder.build(), options);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        streams.start();
        System.in.readAllBytes();
        streams.close(Duration.ofSeconds(30));
    }
}
