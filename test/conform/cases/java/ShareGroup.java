import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.ShareGroupDescription;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/** A share group (KIP-932): every acknowledgement type, the delivery limit, record locks, lag and offset administration. */
public final class ShareGroup {
    private static final String TOPIC = Fixture.PREFIX + "jobs";
    private static final String GROUP = Fixture.PREFIX + "workers";
    private static final TopicPartition PARTITION = new TopicPartition(TOPIC, 0);

    public static void main(String[] arguments) throws Exception {
        Fixture.createTopic(TOPIC, 1, Map.of());
        var configs = Map.of("share.auto.offset.reset", "earliest", "share.delivery.count.limit", "3");
        Fixture.configure(ConfigResource.Type.GROUP, GROUP, configs);
        try (var second = Fixture.shareConsumer(GROUP, TOPIC)) {
            try (var first = Fixture.shareConsumer(GROUP, TOPIC)) {
                acknowledgeInEveryWay(first);
                Fixture.requireEqual(Fixture.type(GROUP), GroupType.SHARE, "the group's type");

                // The second member skips the record that the first has locked.
                Fixture.produce(TOPIC, List.of("locked"));
                Fixture.requireEqual(label(next(first)), "locked#1", "the first member's record");
                Fixture.produce(TOPIC, List.of("free"));
                accept(second, "free#1");
                Fixture.requireEqual(describe().members().size(), 2, "the number of members");
            }
            // Closing released the lock.
            accept(second, "locked#2");
            awaitDone(7);
        }

        Fixture.await("an empty group", () -> describe().groupState() == GroupState.EMPTY);
        Fixture.ADMIN.alterShareGroupOffsets(GROUP, Map.of(PARTITION, 6L)).all().get();
        try (var consumer = Fixture.shareConsumer(GROUP, TOPIC)) {
            accept(consumer, "free#1");
        }
        Fixture.await("an empty group", () -> describe().groupState() == GroupState.EMPTY);
        Fixture.ADMIN.deleteShareGroups(List.of(GROUP)).all().get();
        Fixture.requireEqual(Fixture.type(GROUP), null, "the type of the deleted group");
    }

    private static void acknowledgeInEveryWay(KafkaShareConsumer<String, String> consumer) throws Exception {
        Fixture.produce(TOPIC, List.of("accept", "retry", "reject", "poison", "renew"));
        // A renewed record is returned again with the same delivery count.
        var expected = Map.of(
                "accept", List.of(1), "retry", List.of(1, 2), "reject", List.of(1), "poison", List.of(1, 2, 3), "renew", List.of(1, 1));
        Map<String, List<Integer>> counts = new HashMap<>();
        Fixture.await("nine deliveries", () -> {
            for (var record : Fixture.receive(consumer)) {
                var seen = counts.computeIfAbsent(record.value(), value -> new ArrayList<>());
                seen.add((int) record.deliveryCount().orElseThrow());
                consumer.acknowledge(record, switch (record.value()) {
                    case "retry" -> seen.size() == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                    case "renew" -> seen.size() == 1 ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
                    case "reject" -> AcknowledgeType.REJECT;
                    case "poison" -> AcknowledgeType.RELEASE;
                    default -> AcknowledgeType.ACCEPT;
                });
            }
            Fixture.commit(consumer);
            return counts.values().stream().mapToInt(List::size).sum() >= 9;
        });
        Fixture.requireEqual(counts, expected, "the delivery counts");
        awaitDone(5);
    }

    private static void accept(KafkaShareConsumer<String, String> consumer, String expected) {
        var record = next(consumer);
        Fixture.requireEqual(label(record), expected, "the next record");
        consumer.acknowledge(record);
        Fixture.commit(consumer);
    }

    private static ConsumerRecord<String, String> next(KafkaShareConsumer<String, String> consumer) {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        Fixture.receive(consumer).forEach(records::add);
        Fixture.require(records.size() == 1, "expected one record, found " + records);
        return records.get(0);
    }

    private static String label(ConsumerRecord<String, String> record) {
        return record.value() + "#" + record.deliveryCount().orElseThrow();
    }

    /** The stored start offset may trail the acknowledgements, but the lag accounts for them. */
    private static void awaitDone(long endOffset) throws Exception {
        Fixture.await("a lag of 0 at offset " + endOffset, () -> {
            var listed = Fixture.ADMIN.listShareGroupOffsets(Map.of(GROUP, new ListShareGroupOffsetsSpec()));
            var offsets = listed.partitionsToOffsetInfo(GROUP).get().get(PARTITION);
            return offsets != null && offsets.startOffset() <= endOffset && offsets.lag().equals(Optional.of(0L));
        });
    }

    private static ShareGroupDescription describe() throws Exception {
        return Fixture.ADMIN.describeShareGroups(List.of(GROUP)).all().get().get(GROUP);
    }
}
