import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Clients and assertions that the cases of the consumer, share and streams protocols have in common. */
final class Fixture {
    static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    static final String PREFIX = System.getenv("PREFIX");
    static final Duration POLL = Duration.ofMillis(50);
    static final Admin ADMIN = Admin.create(options(Map.of()));
    private static final Duration WAIT_MAX = Duration.ofSeconds(90);

    private Fixture() {}

    /** Client options for string keys and values. */
    static Map<String, Object> options(Map<String, Object> extra) {
        Map<String, Object> options = new HashMap<>(extra);
        options.put("bootstrap.servers", BOOTSTRAP);
        // While no broker is up, a rebootstrapping consumer spins and starves the broker that is starting.
        options.put("metadata.recovery.strategy", "none");
        for (String part : List.of("key", "value")) {
            options.put(part + ".serializer", StringSerializer.class);
            options.put(part + ".deserializer", StringDeserializer.class);
        }
        return options;
    }

    /** Returns once the topic is visible in the broker's metadata. */
    static void createTopic(String name, int partitions, Map<String, String> configs) throws Exception {
        ADMIN.createTopics(List.of(new NewTopic(name, partitions, (short) 1).configs(configs))).all().get();
        await("the topic " + name, () -> ADMIN.listTopics().names().get().contains(name));
    }

    /** Returns once the broker reports the new values. */
    static void configure(ConfigResource.Type type, String name, Map<String, String> configs) throws Exception {
        List<AlterConfigOp> changes = new ArrayList<>();
        configs.forEach((key, value) -> changes.add(new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)));
        ADMIN.incrementalAlterConfigs(Map.of(new ConfigResource(type, name), changes)).all().get();
        await("the configs of " + name, () -> hasConfigs(type, name, configs));
    }

    static boolean hasConfigs(ConfigResource.Type type, String name, Map<String, String> configs) throws Exception {
        var resource = new ConfigResource(type, name);
        var found = ADMIN.describeConfigs(List.of(resource)).all().get().get(resource);
        return configs.keySet().stream().allMatch(key -> found.get(key) != null && configs.get(key).equals(found.get(key).value()));
    }

    static void produce(List<ProducerRecord<String, String>> records) throws Exception {
        try (var producer = new KafkaProducer<String, String>(options(Map.of("linger.ms", 1000)))) {
            List<Future<?>> results = new ArrayList<>();
            records.forEach(record -> results.add(producer.send(record)));
            producer.flush();
            for (var result : results) {
                result.get();
            }
        }
    }

    /** Writes the values to partition 0. */
    static void produce(String topic, List<String> values) throws Exception {
        produce(values.stream().map(value -> new ProducerRecord<String, String>(topic, 0, null, value)).toList());
    }

    /** A subscribed share consumer in explicit acknowledgement mode. */
    static KafkaShareConsumer<String, String> shareConsumer(String group, String topic) {
        var consumer = new KafkaShareConsumer<String, String>(options(Map.of("group.id", group, "share.acknowledgement.mode", "explicit")));
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    /** Waits for records in a single poll. With short polls the client sometimes fetches ahead, which locks more records. */
    static ConsumerRecords<String, String> receive(KafkaShareConsumer<String, String> consumer) {
        var records = consumer.poll(WAIT_MAX);
        require(!records.isEmpty(), "timed out waiting for records of " + consumer.subscription());
        return records;
    }

    /** Sends the pending acknowledgements and requires that the broker confirms them. */
    static void commit(KafkaShareConsumer<String, String> consumer) {
        consumer.commitSync().forEach((partition, error) -> require(error.isEmpty(), "acknowledging " + partition + ": " + error));
    }

    /** Null if the group is not listed. */
    static GroupType type(String group) throws Exception {
        var listed = ADMIN.listGroups().all().get().stream().filter(one -> one.groupId().equals(group));
        return listed.findAny().flatMap(one -> one.type()).orElse(null);
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + WAIT_MAX.toNanos();
        while (!condition.call()) {
            require(System.nanoTime() < deadline, "timed out waiting for " + what);
            Thread.sleep(20);
        }
    }

    static void requireEqual(Object actual, Object expected, String what) {
        require(Objects.equals(actual, expected), what + ": expected " + expected + ", found " + actual);
    }

    static void require(boolean holds, String what) {
        if (!holds) {
            throw new AssertionError(what);
        }
    }
}
