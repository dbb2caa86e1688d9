import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.FeatureUpdate;
import org.apache.kafka.clients.admin.UpdateFeaturesOptions;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/** Rejected and exhausted records of a share group reach its dead-letter topic (KIP-1191). As an oracle, it needs Kafka 4.4. */
public final class DeadLetters {
    private static final String TOPIC = Fixture.PREFIX + "jobs";
    private static final String TARGET = "dlq." + TOPIC;
    private static final String COPYING = Fixture.PREFIX + "copying";
    private static final String PLAIN = Fixture.PREFIX + "plain";
    private static final String HEADER_PREFIX = "__dlq.errors.";

    public static void main(String[] arguments) throws Exception {
        var update = new FeatureUpdate((short) 2, FeatureUpdate.UpgradeType.UPGRADE);
        Fixture.ADMIN.updateFeatures(Map.of("share.version", update), new UpdateFeaturesOptions()).all().get();
        Fixture.createTopic(TOPIC, 4, Map.of());
        Fixture.createTopic(TARGET, 2, Map.of("errors.deadletterqueue.group.enable", "true"));
        var values = List.of("accept", "reject", "poison");
        Fixture.produce(values.stream().map(value -> new ProducerRecord<>(TOPIC, 3, "key-" + value, value)).toList());
        consume(COPYING, true);
        consume(PLAIN, false);

        String rejected = "delivery.count=1, group=%s, message=Offset rejected by client., offset=1";
        String exhausted = "delivery.count=2, group=%s, message=Offset delivery count exceeded the threshold., offset=2";
        String source = ", partition=3, topic=" + TOPIC + "}";
        var expected = List.of(
                "key-poison poison {" + exhausted.formatted(COPYING) + source,
                "key-reject reject {" + rejected.formatted(COPYING) + source,
                "null null {" + rejected.formatted(PLAIN) + source,
                "null null {" + exhausted.formatted(PLAIN) + source);
        List<String> found = new ArrayList<>();
        try (var reader = new KafkaConsumer<String, String>(Fixture.options(Map.of("auto.offset.reset", "earliest")))) {
            // The source partition modulo the target's partition count.
            reader.assign(List.of(new TopicPartition(TARGET, 1)));
            Fixture.await("four dead letters", () -> {
                reader.poll(Fixture.POLL).forEach(letter -> found.add(letter.key() + " " + letter.value() + " " + context(letter)));
                return found.size() >= expected.size();
            });
        }
        Fixture.requireEqual(found.stream().sorted().toList(), expected, "the dead letters");
    }

    private static void consume(String group, boolean copies) throws Exception {
        Fixture.configure(ConfigResource.Type.GROUP, group, Map.of(
                "share.auto.offset.reset", "earliest",
                "share.delivery.count.limit", "2",
                "errors.deadletterqueue.topic.name", TARGET,
                "errors.deadletterqueue.copy.record.enable", Boolean.toString(copies)));
        List<String> delivered = new ArrayList<>();
        try (var consumer = Fixture.shareConsumer(group, TOPIC)) {
            Fixture.await("four deliveries", () -> {
                for (var record : Fixture.receive(consumer)) {
                    delivered.add(record.value());
                    consumer.acknowledge(record, switch (record.value()) {
                        case "reject" -> AcknowledgeType.REJECT;
                        case "poison" -> AcknowledgeType.RELEASE;
                        default -> AcknowledgeType.ACCEPT;
                    });
                }
                Fixture.commit(consumer);
                return delivered.size() >= 4;
            });
        }
        Fixture.requireEqual(delivered, List.of("accept", "reject", "poison", "poison"), "the deliveries to " + group);
    }

    /** The headers that the broker added, without their prefix. */
    static Map<String, String> context(ConsumerRecord<String, String> letter) {
        Map<String, String> context = new TreeMap<>();
        for (var header : letter.headers()) {
            if (header.key().startsWith(HEADER_PREFIX)) {
                context.put(header.key().substring(HEADER_PREFIX.length()), new String(header.value(), StandardCharsets.UTF_8));
            }
        }
        return context;
    }
}
