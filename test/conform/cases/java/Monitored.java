import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/** A workload for three brokers whose metrics are the same in every run. Prints "ready", and keeps its clients open. */
final class Monitored {
    private static final int RECORDS = 300;

    private Monitored() {}

    public static void main(String[] arguments) throws Exception {
        Fixture.await("three brokers", () -> Fixture.ADMIN.describeCluster().nodes().get().size() == 3);
        Fixture.configure(ConfigResource.Type.CLIENT_METRICS, "all", Map.of("metrics", "*", "interval.ms", "500"));
        createTopics(Fixture.ADMIN.describeCluster().nodes().get().stream().map(Node::id).sorted().toList());
        try (var producer = new KafkaProducer<String, String>(Fixture.options(Map.of("client.id", "shop \"1\"", "linger.ms", 0)));
                var consumer = new KafkaConsumer<String, String>(
                        Fixture.options(Map.of("client.id", "billing", "group.id", "billing", "auto.offset.reset", "earliest")))) {
            for (int number = 0; number < RECORDS; number++) {
                producer.send(new ProducerRecord<>("orders", number % 3, "key", "x".repeat(100))).get();
            }
            try {
                producer.send(new ProducerRecord<>("compacted", 0, null, "no key")).get();
                Fixture.require(false, "a compacted topic took a record without a key");
            } catch (ExecutionException refused) {
                Fixture.require(refused.getCause() instanceof InvalidRecordException, refused.toString());
            }
            consumer.subscribe(List.of("orders"));
            int[] consumed = {0};
            Fixture.await("the records", () -> (consumed[0] += consumer.poll(Fixture.POLL).count()) == RECORDS);
            consumer.commitSync();
            System.out.println("ready");
            for (long end = System.nanoTime() + 600_000_000_000L; System.nanoTime() < end; ) {
                consumer.poll(Fixture.POLL);
            }
        }
    }

    /** Each broker leads one partition of orders. The preferred replica of compacted does not lead it. */
    private static void createTopics(List<Integer> ids) throws Exception {
        Map<Integer, List<Integer>> orders = new HashMap<>();
        Map<TopicPartition, OffsetSpec> ends = new HashMap<>(Map.of(new TopicPartition("compacted", 0), OffsetSpec.latest()));
        for (int partition = 0; partition < 3; partition++) {
            orders.put(partition, List.of(ids.get(partition), ids.get((partition + 1) % 3), ids.get((partition + 2) % 3)));
            ends.put(new TopicPartition("orders", partition), OffsetSpec.latest());
        }
        var compacted = new NewTopic("compacted", Map.of(0, List.of(ids.get(0), ids.get(2))));
        Fixture.ADMIN.createTopics(List.of(
                new NewTopic("orders", orders).configs(Map.of("min.insync.replicas", "2")),
                compacted.configs(Map.of("min.insync.replicas", "2", "cleanup.policy", "compact")))).all().get();
        Fixture.await("the leaders", () -> Fixture.ADMIN.listOffsets(ends).all().toCompletionStage()
                .handle((offsets, error) -> error == null).toCompletableFuture().get());
        var reversed = Optional.of(new NewPartitionReassignment(List.of(ids.get(2), ids.get(0))));
        Fixture.ADMIN.alterPartitionReassignments(Map.of(new TopicPartition("compacted", 0), reversed)).all().get();
    }
}
