import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/**
 * Keeps a consumer, a share and a streams group running while the broker is replaced. Each input line starts a round,
 * which checks that the groups are as the previous round left them, changes them, and prints a line. Argument: the
 * version of Kafka that created the cluster.
 */
public final class LiveGroups {
    private static final int PARTITIONS = 6;

    private interface Workload {
        /** What must not change between rounds. */
        Object state() throws Exception;

        void advance(int round) throws Exception;
    }

    public static void main(String[] arguments) {
        // The clients are never closed, and their threads would keep the process alive.
        try {
            run(arguments[0].startsWith("4.4"));
            Runtime.getRuntime().halt(0);
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    private static void run(boolean isKafka44) throws Exception {
        List<Workload> workloads = new ArrayList<>(List.of(new Consumers(), new Queue(), new Abandoned(), new Counter()));
        if (isKafka44) {
            workloads.add(new Kafka44());
        }
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        Map<Workload, Object> states = new HashMap<>();
        for (int round = 0; input.readLine() != null; round++) {
            for (Workload workload : states.keySet()) {
                Fixture.requireEqual(workload.state(), states.get(workload), workload.getClass().getName() + " in round " + round);
            }
            for (Workload workload : workloads) {
                workload.advance(round);
            }
            for (Workload workload : workloads) {
                states.put(workload, workload.state());
            }
            System.out.println("done");
        }
    }

    /** One record for each partition, keyed by its number. */
    private static void produceToAll(String topic, String value) throws Exception {
        Fixture.produce(IntStream.range(0, PARTITIONS).mapToObj(i -> new ProducerRecord<>(topic, i, "" + i, value)).toList());
    }

    private static KafkaConsumer<String, String> reader(String topic) {
        var reader = new KafkaConsumer<String, String>(
                Fixture.options(Map.of("auto.offset.reset", "earliest", "isolation.level", "read_committed")));
        reader.assign(List.of(new TopicPartition(topic, 0)));
        return reader;
    }

    /** A consumer group that gains a member in each round. */
    private static final class Consumers implements Workload {
        private static final String NAME = "consumers";
        private final List<KafkaConsumer<String, String>> members = new ArrayList<>();

        Consumers() throws Exception {
            Fixture.createTopic(NAME, PARTITIONS, Map.of());
        }

        @Override
        public Object state() throws Exception {
            var group = Fixture.ADMIN.describeConsumerGroups(List.of(NAME)).all().get().get(NAME);
            Fixture.requireEqual(group.type(), GroupType.CONSUMER, "the type");
            Map<String, Object> assignments = new TreeMap<>();
            group.members().forEach(member -> assignments.put(member.consumerId(), member.assignment().topicPartitions()));
            var offsets = Fixture.ADMIN.listConsumerGroupOffsets(NAME).partitionsToOffsetAndMetadata().get();
            Fixture.requireEqual(offsets.size(), PARTITIONS, "the number of committed offsets");
            return List.of(group.groupEpoch(), assignments, offsets);
        }

        @Override
        public void advance(int round) throws Exception {
            var ids = members.stream().map(member -> member.groupMetadata().memberId()).toList();
            members.add(new KafkaConsumer<>(Fixture.options(Map.of(
                    "group.id", NAME, "group.protocol", "consumer", "auto.offset.reset", "earliest", "enable.auto.commit", false))));
            members.get(round).subscribe(List.of(NAME));
            List<String> values = new ArrayList<>();
            Runnable poll = () -> members.forEach(member -> member.poll(Fixture.POLL).forEach(record -> values.add(record.value())));
            Fixture.await("a balanced assignment", () -> {
                poll.run();
                return members.stream().allMatch(member -> member.assignment().size() == PARTITIONS / members.size());
            });
            produceToAll(NAME, "round " + round);
            Fixture.await("the consumers' records", () -> {
                poll.run();
                return values.size() >= PARTITIONS;
            });
            Fixture.requireEqual(Set.copyOf(values), Set.of("round " + round), "the consumed values");
            members.forEach(KafkaConsumer::commitSync);
            var kept = members.stream().limit(round).map(member -> member.groupMetadata().memberId()).toList();
            Fixture.requireEqual(kept, ids, "the member ids");
        }
    }

    /** A share group in which accepted and rejected records lie between records that are released in every round. */
    private static final class Queue implements Workload {
        static final String NAME = "queue";
        private final Map<String, Integer> deliveries = new HashMap<>();
        private final Set<String> released = new HashSet<>();
        private final KafkaShareConsumer<String, String> consumer;

        Queue() throws Exception {
            Fixture.createTopic(NAME, 1, Map.of());
            var configs = Map.of("share.auto.offset.reset", "earliest", "share.delivery.count.limit", "10");
            Fixture.configure(ConfigResource.Type.GROUP, NAME, configs);
            consumer = Fixture.shareConsumer(NAME, NAME);
        }

        @Override
        public Object state() throws Exception {
            var group = Fixture.ADMIN.describeShareGroups(List.of(NAME)).all().get().get(NAME);
            Fixture.requireEqual(Fixture.type(NAME), GroupType.SHARE, "the type");
            return group.members().stream().map(member -> List.of(member.consumerId(), member.assignment().topicPartitions())).toList();
        }

        @Override
        public void advance(int round) throws Exception {
            var values = List.of("accept " + round, "release " + round, "reject " + round, "accept again " + round);
            Fixture.produce(NAME, values);
            Set<String> due = new TreeSet<>(released);
            due.addAll(values);
            Fixture.await("the queue's records", () -> {
                for (var record : Fixture.receive(consumer)) {
                    String value = record.value();
                    Fixture.require(due.remove(value) || released.contains(value), value + " was delivered after its acknowledgement");
                    int count = deliveries.merge(value, 1, Integer::sum);
                    Fixture.requireEqual((int) record.deliveryCount().orElseThrow(), count, "the delivery count of " + value);
                    if (value.startsWith("release")) {
                        released.add(value);
                        consumer.acknowledge(record, AcknowledgeType.RELEASE);
                    } else {
                        consumer.acknowledge(record, value.startsWith("reject") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
                    }
                }
                Fixture.commit(consumer);
                return due.isEmpty();
            });
        }
    }

    /** A share group whose only record is locked whenever the broker stops. Each round's new member must receive it. */
    private static final class Abandoned implements Workload {
        private static final String NAME = "abandoned";
        private final List<KafkaShareConsumer<String, String>> members = new ArrayList<>();

        Abandoned() throws Exception {
            Fixture.createTopic(NAME, 1, Map.of());
            Fixture.configure(ConfigResource.Type.GROUP, NAME, Map.of("share.auto.offset.reset", "earliest"));
            Fixture.produce(NAME, List.of("unacknowledged"));
        }

        @Override
        public Object state() throws Exception {
            var group = Fixture.ADMIN.describeShareGroups(List.of(NAME)).all().get().get(NAME);
            Fixture.requireEqual(group.members().size(), members.size(), "the number of members");
            return group.members().stream().map(member -> member.consumerId()).sorted().toList();
        }

        @Override
        public void advance(int round) throws Exception {
            members.add(Fixture.shareConsumer(NAME, NAME));
            Fixture.requireEqual(Fixture.receive(members.get(round)).count(), 1, "the number of unacknowledged records");
        }
    }

    /** A Streams application that counts exactly once, and gains a thread in each round. */
    private static final class Counter implements Workload {
        private static final String NAME = "counter";
        private final KafkaStreams streams;
        private final KafkaConsumer<String, String> output;

        Counter() throws Exception {
            Fixture.createTopic(NAME, PARTITIONS, Map.of());
            Fixture.createTopic("counts", 1, Map.of());
            var options = new Properties();
            options.putAll(Map.of(
                    "bootstrap.servers", Fixture.BOOTSTRAP,
                    "metadata.recovery.strategy", "none",
                    "application.id", NAME,
                    "group.protocol", "streams",
                    "processing.guarantee", "exactly_once_v2",
                    "state.dir", "streams-state",
                    "default.key.serde", Serdes.StringSerde.class,
                    "default.value.serde", Serdes.StringSerde.class,
                    "dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class));
            var builder = new StreamsBuilder();
            builder.stream(NAME).groupByKey().count().toStream().mapValues(count -> Long.toString(count)).to("counts");
            streams = new KafkaStreams(builder.build(), options);
            streams.setUncaughtExceptionHandler(error -> {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
            output = reader("counts");
        }

        @Override
        public Object state() throws Exception {
            var group = Fixture.ADMIN.describeStreamsGroups(List.of(NAME)).all().get().get(NAME);
            Fixture.requireEqual(Fixture.type(NAME), GroupType.STREAMS, "the type");
            Map<String, Object> tasks = new TreeMap<>();
            for (var member : group.members()) {
                tasks.put(member.memberId(), member.assignment().activeTasks().stream().flatMap(one -> one.partitions().stream()).sorted().toList());
            }
            return List.of(tasks, offsets());
        }

        @Override
        public void advance(int round) throws Exception {
            if (round > 0) {
                streams.addStreamThread().orElseThrow();
            }
            Fixture.await("a stable streams group", () -> {
                if (Fixture.type(NAME) == null) {
                    return false;
                }
                var group = Fixture.ADMIN.describeStreamsGroups(List.of(NAME)).all().get().get(NAME);
                var sizes = group.members().stream().map(member -> member.assignment().activeTasks().size());
                return group.groupState() == GroupState.STABLE && sizes.filter(size -> size > 0).count() == round + 1;
            });
            produceToAll(NAME, "one more");
            List<String> counts = new ArrayList<>();
            Fixture.await("the counts", () -> {
                output.poll(Fixture.POLL).forEach(record -> counts.add(record.key() + "=" + record.value()));
                return counts.size() >= PARTITIONS;
            });
            var expected = IntStream.range(0, PARTITIONS).mapToObj(key -> key + "=" + (round + 1)).toList();
            Fixture.requireEqual(counts.stream().sorted().toList(), expected, "the counts");
            Fixture.await("the application's offsets", () -> offsets().stream().filter(offset -> offset == round + 1).count() == PARTITIONS);
        }

        private static List<Long> offsets() throws Exception {
            var offsets = Fixture.ADMIN.listConsumerGroupOffsets(NAME).partitionsToOffsetAndMetadata().get();
            return offsets.values().stream().filter(offset -> offset != null).map(offset -> offset.offset()).toList();
        }
    }

    /** What only Kafka 4.4 stores: its feature levels and dynamic configs, and the dead letters of the queue. */
    private static final class Kafka44 implements Workload {
        private static final String TARGET = "dead.queue";
        private static final Map<String, String> OF_BROKERS = Map.of(
                "errors.deadletterqueue.topic.name.prefix", "dead.", "max.decompressed.message.bytes", "6000000");
        private static final Map<String, String> OF_TOPIC = Map.of(
                "errors.deadletterqueue.group.enable", "true", "max.decompressed.message.bytes", "5000000");
        private static final Map<String, String> OF_GROUP = Map.of(
                "errors.deadletterqueue.topic.name", TARGET, "errors.deadletterqueue.copy.record.enable", "true", "streams.assignor.name", "sticky");
        private final KafkaConsumer<String, String> letters;
        private final Set<String> found = new TreeSet<>();

        Kafka44() throws Exception {
            Fixture.configure(ConfigResource.Type.BROKER, "", OF_BROKERS);
            Fixture.createTopic(TARGET, 1, OF_TOPIC);
            Fixture.configure(ConfigResource.Type.GROUP, Queue.NAME, OF_GROUP);
            letters = reader(TARGET);
        }

        @Override
        public Object state() throws Exception {
            var features = Fixture.ADMIN.describeFeatures().featureMetadata().get().finalizedFeatures();
            var levels = List.of("metadata.version", "share.version").stream().map(name -> (int) features.get(name).maxVersionLevel()).toList();
            Fixture.requireEqual(levels, List.of(33, 2), "the feature levels");
            Fixture.require(Fixture.hasConfigs(ConfigResource.Type.BROKER, "", OF_BROKERS), "a broker config is missing");
            Fixture.require(Fixture.hasConfigs(ConfigResource.Type.TOPIC, TARGET, OF_TOPIC), "a topic config is missing");
            Fixture.require(Fixture.hasConfigs(ConfigResource.Type.GROUP, Queue.NAME, OF_GROUP), "a group config is missing");
            return levels;
        }

        @Override
        public void advance(int round) throws Exception {
            // A resource that has 4.4's configs must still accept changes.
            Fixture.configure(ConfigResource.Type.BROKER, "", Map.of("log.retention.ms", "90000000" + round));
            Fixture.configure(ConfigResource.Type.TOPIC, TARGET, Map.of("retention.ms", "90000000" + round));
            Fixture.configure(ConfigResource.Type.GROUP, Queue.NAME, Map.of("share.record.lock.duration.ms", "4000" + round));
            // Dead letters are written at least once, so a switch may repeat one.
            Fixture.await("the dead letter of round " + round, () -> {
                letters.poll(Fixture.POLL).forEach(letter -> found.add(letter.value() + "@" + DeadLetters.context(letter).get("offset")));
                return found.size() > round;
            });
            var expected = IntStream.rangeClosed(0, round).mapToObj(one -> "reject " + one + "@" + (4 * one + 2)).toList();
            Fixture.requireEqual(List.copyOf(found), expected, "the dead letters");
        }
    }
}
