import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client with only the options that it requires: BOOTSTRAP TASK TOPIC [ARGUMENT]. See src/drills/network/clients.rs. */
public final class Defaults {
    private static final Duration POLL = Duration.ofMillis(200);
    private static final Map<String, Object> OPTIONS = new HashMap<>();
    private static volatile boolean isStopping;

    public static void main(String[] arguments) throws Exception {
        OPTIONS.put("bootstrap.servers", arguments[0]);
        String task = arguments[1];
        String topic = arguments[2];
        String argument = arguments.length > 3 ? arguments[3] : null;
        switch (task) {
            case "produce" -> produce(topic, argument == null ? null : Long.valueOf(argument));
            case "consume" -> consume(topic, argument);
            case "accept", "release" -> work(topic, argument, task.equals("release"));
            case "delete" -> {
                try (var admin = Admin.create(OPTIONS)) {
                    admin.deleteTopics(List.of(topic)).all().get();
                }
            }
            case "add-partitions" -> {
                try (var admin = Admin.create(OPTIONS)) {
                    admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(Integer.parseInt(argument)))).all().get();
                }
            }
            default -> throw new IllegalArgumentException("unknown task " + task);
        }
    }

    private static void produce(String topic, Long timestamp) throws Exception {
        try (var producer = new KafkaProducer<>(OPTIONS, new StringSerializer(), new StringSerializer())) {
            List<Future<?>> results = new ArrayList<>();
            for (String line = IO.readln(); line != null; line = IO.readln()) {
                results.add(producer.send(new ProducerRecord<>(topic, null, timestamp, null, line)));
            }
            for (var result : results) {
                result.get();
            }
        }
    }

    private static void consume(String topic, String group) {
        OPTIONS.put("group.id", group);
        stopOnSignal();
        try (var consumer = new KafkaConsumer<>(OPTIONS, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!isStopping) {
                consumer.poll(POLL).forEach(record -> IO.println(record.value()));
            }
        }
    }

    private static void work(String topic, String group, boolean releases) {
        OPTIONS.put("group.id", group);
        if (releases) {
            OPTIONS.put("share.acknowledgement.mode", "explicit");
        }
        stopOnSignal();
        try (var worker = new KafkaShareConsumer<>(OPTIONS, new StringDeserializer(), new StringDeserializer())) {
            worker.subscribe(List.of(topic));
            while (!isStopping) {
                for (var record : worker.poll(POLL)) {
                    IO.println(record.value());
                    if (releases) {
                        worker.acknowledge(record, AcknowledgeType.RELEASE);
                    }
                }
                worker.commitSync();
            }
        }
    }

    /** Lets the main thread close its client before the JVM exits. */
    private static void stopOnSignal() {
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            isStopping = true;
            try {
                main.join();
            } catch (InterruptedException interrupted) {
                Thread.currentThread().interrupt();
            }
        }));
    }
}
