import java.io.IOException;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/** Counts the values of a topic exactly once and emits every update, until its input ends. Arguments: BOOTSTRAP STATE_DIR. */
public final class WordCount {
    private WordCount() {}

    public static void main(String[] arguments) throws IOException {
        Properties properties = new Properties();
        properties.put("application.id", "word-count");
        properties.put("bootstrap.servers", arguments[0]);
        properties.put("state.dir", arguments[1]);
        properties.put("processing.guarantee", "exactly_once_v2");
        properties.put("default.key.serde", Serdes.StringSerde.class);
        properties.put("default.value.serde", Serdes.StringSerde.class);
        properties.put("statestore.cache.max.bytes", 0);
        properties.put("repartition.purge.interval.ms", 1000);
        properties.put("session.timeout.ms", 10_000);
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("words")
                .groupBy((key, word) -> word)
                .count()
                .toStream()
                .mapValues((word, count) -> word + "=" + count)
                .to("counts");
        try (KafkaStreams streams = new KafkaStreams(builder.build(), properties)) {
            streams.start();
            System.in.readAllBytes();
        }
    }
}
