import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Checks every byte that librdkafka/volume.py has written. Argument: the end offset of each partition. */
public final class Volume {
    private static final int PARTITIONS = 3;
    private static final int VALUE_BYTES = 10_000;
    private static final Duration IDLE_MAX = Duration.ofSeconds(120);

    public static void main(String[] arguments) throws Exception {
        long end = Long.parseLong(arguments[0]);
        byte[] pool = Files.readAllBytes(Path.of("pool"));
        var options = Map.<String, Object>of("bootstrap.servers", System.getenv("BOOTSTRAP"), "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(options, new StringDeserializer(), new ByteArrayDeserializer())) {
            var partitions = IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition("volume", index)).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            long[] positions = new long[PARTITIONS];
            while (Arrays.stream(positions).anyMatch(position -> position != end)) {
                var records = consumer.poll(IDLE_MAX);
                if (records.isEmpty()) {
                    throw new AssertionError("no progress at " + Arrays.toString(positions));
                }
                for (var record : records) {
                    int partition = record.partition();
                    long offset = positions[partition]++;
                    int start = (int) ((offset * PARTITIONS + partition) * 104_729 % (pool.length - VALUE_BYTES));
                    byte[] value = record.value();
                    if (record.offset() != offset
                            || !record.key().equals(partition + "-" + offset)
                            || !Arrays.equals(value, 0, value.length, pool, start, start + VALUE_BYTES)) {
                        throw new AssertionError(partition + "-" + offset + " differs: got " + record.key() + " at " + record.offset());
                    }
                }
            }
        }
    }
}
