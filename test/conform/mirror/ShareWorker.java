import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Accepts 100 jobs, and releases the one at offset 0. Arguments: BOOTSTRAP. */
public final class ShareWorker {
    private ShareWorker() {}

    public static void main(String[] arguments) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", arguments[0]);
        properties.put("group.id", "workers");
        properties.put("share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("jobs"));
            for (int accepted = 0; accepted < 100; consumer.commitSync()) {
                for (var job : consumer.poll(Duration.ofSeconds(1))) {
                    consumer.acknowledge(job, job.offset() == 0 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                    accepted += job.offset() == 0 ? 0 : 1;
                }
            }
        }
    }
}
