import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The clients of the mirror benchmark. Each input line is COMMAND BOOTSTRAP TOPIC PARTITIONS ARGUMENT..., and gets a line of JSON. */
public final class MirrorLoad {
    private static final String[] WORDS = "user order item price status region session event".split(" ");
    private static final Map<String, Admin> ADMINS = new HashMap<>();
    private static final int VARIANTS = 8191;

    private record Topic(String servers, String name, int size) {
        List<TopicPartition> partitions() {
            return IntStream.range(0, size).mapToObj(index -> new TopicPartition(name, index)).toList();
        }

        Admin admin() {
            return ADMINS.computeIfAbsent(servers, it -> Admin.create(Map.of("bootstrap.servers", it)));
        }
    }

    private record Load(int records, int bytes, String codec) {
        Load(String[] words) {
            this(Integer.parseInt(words[4]), Integer.parseInt(words[5]), words[6]);
        }
    }

    private MirrorLoad() {}

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            Topic topic = new Topic(words[1], words[2], Integer.parseInt(words[3]));
            System.out.println(switch (words[0]) {
                case "fill" -> write(topic, new Load(words), 0);
                case "count" -> "{\"records\": " + count(topic) + "}";
                case "commit" -> commit(topic, words[4]);
                case "lag" -> lag(topic, new Load(words), Integer.parseInt(words[7]), new Topic(words[8], words[9], topic.size));
                default -> throw new IllegalArgumentException(line);
            });
        }
    }

    /** At a rate, records have their scheduled time and go to the partitions in turn. At rate 0, they fill batches of 64 KiB. */
    private static String write(Topic topic, Load load, int rate) {
        byte[][] values = values(load.bytes);
        Map<String, Object> properties = Map.of(
                "bootstrap.servers", topic.servers, "compression.type", load.codec, "batch.size", 65_536, "linger.ms", rate > 0 ? 5 : 1000,
                "buffer.memory", 128 << 20);
        AtomicReference<Exception> failure = new AtomicReference<>();
        try (var producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic.name);
            long start = System.currentTimeMillis();
            for (int index = 0; index < load.records; index++) {
                long due = rate > 0 ? start + index * 1000L / rate : start;
                LockSupport.parkNanos((due - System.currentTimeMillis()) * 1_000_000);
                producer.send(
                        new ProducerRecord<>(topic.name, index % topic.size, due, null, values[index % VARIANTS]),
                        (metadata, error) -> failure.compareAndSet(null, error));
            }
        }
        if (failure.get() != null) {
            throw new IllegalStateException("a record was not acknowledged", failure.get());
        }
        return "{}";
    }

    /** JSON-like text with random ids. */
    private static byte[][] values(int bytes) {
        Random random = new Random(1);
        byte[][] values = new byte[VARIANTS][];
        Arrays.setAll(values, index -> {
            StringBuilder text = new StringBuilder("{");
            while (text.length() < bytes) {
                text.append('"').append(WORDS[random.nextInt(WORDS.length)]).append("\":\"");
                text.append(Long.toHexString(random.nextLong() >>> 20)).append("\",");
            }
            return text.substring(0, bytes).getBytes(StandardCharsets.UTF_8);
        });
        return values;
    }

    /** The sum of the high watermarks, or -1 if the topic does not exist. */
    private static long count(Topic topic) throws Exception {
        Map<TopicPartition, OffsetSpec> wanted = new HashMap<>();
        topic.partitions().forEach(partition -> wanted.put(partition, OffsetSpec.latest()));
        try {
            if (!topic.admin().listTopics().names().get().contains(topic.name)) {
                return -1;
            }
            return topic.admin().listOffsets(wanted).all().get().values().stream().mapToLong(it -> it.offset()).sum();
        } catch (ExecutionException error) {
            if (error.getCause() instanceof UnknownTopicOrPartitionException) {
                return -1;
            }
            throw error;
        }
    }

    private static String commit(Topic topic, String group) throws Exception {
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        topic.partitions().forEach(partition -> offsets.put(partition, new OffsetAndMetadata(1)));
        topic.admin().alterConsumerGroupOffsets(group, offsets).all().get();
        return "{}";
    }

    private static String lag(Topic source, Load load, int rate, Topic copy) throws Exception {
        long[] lags = new long[load.records];
        Map<String, Object> properties = Map.of("bootstrap.servers", copy.servers);
        try (var consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(copy.partitions());
            copy.partitions().forEach(consumer::position);
            CompletableFuture<String> writer = CompletableFuture.supplyAsync(() -> write(source, load, rate));
            for (int received = 0; received < lags.length; ) {
                var records = consumer.poll(Duration.ofSeconds(60));
                if (records.isEmpty()) {
                    writer.get();
                    throw new IllegalStateException("only " + received + " records arrived");
                }
                for (ConsumerRecord<byte[], byte[]> record : records) {
                    lags[received++] = System.currentTimeMillis() - record.timestamp();
                }
            }
            writer.get();
        }
        Arrays.sort(lags);
        return "{\"p50\": %s, \"p99\": %s, \"max\": %s}".formatted(lags[lags.length / 2], lags[lags.length * 99 / 100], lags[lags.length - 1]);
    }
}
