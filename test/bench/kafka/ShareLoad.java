import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.NotLeaderOrFollowerException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Consumes and accepts a topic's records in a new share group, and prints the result as JSON.
 * Arguments: BOOTSTRAP TOPIC CONSUMERS RECORDS.
 */
public final class ShareLoad {
    private ShareLoad() {}

    public static void main(String[] arguments) throws Exception {
        String servers = arguments[0];
        String topic = arguments[1];
        // The first group loads the client's classes, so that the second measures the broker.
        consume(servers, topic, 1, 1);
        System.out.println(consume(servers, topic, Integer.parseInt(arguments[2]), Long.parseLong(arguments[3])));
    }

    private static String consume(String servers, String topic, int consumers, long wanted) throws Exception {
        Map<String, Object> properties = Map.of("bootstrap.servers", servers, "group.id", newGroup(servers));
        AtomicLong received = new AtomicLong();
        AtomicLong firstNanos = new AtomicLong();
        long start = System.nanoTime();
        List<Callable<Void>> members = new ArrayList<>();
        for (int member = 0; member < consumers; member++) {
            members.add(() -> {
                ByteArrayDeserializer bytes = new ByteArrayDeserializer();
                try (KafkaShareConsumer<byte[], byte[]> consumer = new KafkaShareConsumer<>(properties, bytes, bytes)) {
                    consumer.subscribe(List.of(topic));
                    while (received.get() < wanted) {
                        int count = consumer.poll(Duration.ofMillis(100)).count();
                        if (count > 0) {
                            firstNanos.compareAndSet(0, System.nanoTime() - start);
                            received.addAndGet(count);
                        }
                    }
                    for (Optional<KafkaException> failure : consumer.commitSync().values()) {
                        // The client itself drops the acknowledgements of a partition that it has just lost.
                        if (failure.isPresent() && !(failure.get() instanceof NotLeaderOrFollowerException)) {
                            throw failure.get();
                        }
                    }
                }
                return null;
            });
        }
        ExecutorService threads = Executors.newFixedThreadPool(consumers);
        try {
            for (Future<Void> member : threads.invokeAll(members)) {
                member.get();
            }
        } finally {
            threads.shutdownNow();
        }
        double seconds = (System.nanoTime() - start) / 1e9;
        return "{\"records\": " + received + ", \"seconds\": " + seconds + ", \"first_ms\": " + firstNanos.get() / 1e6 + "}";
    }

    private static String newGroup(String servers) throws Exception {
        String group = UUID.randomUUID().toString();
        ConfigEntry earliest = new ConfigEntry("share.auto.offset.reset", "earliest");
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", servers))) {
            ConfigResource resource = new ConfigResource(ConfigResource.Type.GROUP, group);
            List<AlterConfigOp> changes = List.of(new AlterConfigOp(earliest, AlterConfigOp.OpType.SET));
            admin.incrementalAlterConfigs(Map.of(resource, changes)).all().get();
        }
        return group;
    }
}
