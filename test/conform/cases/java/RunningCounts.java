import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/**
 * An application with a repartition topic and a state store, which runs until it is killed. It counts the values of
 * "numbers" by their last digit, writes every count to "counts", and every repartitioned value to "seen". The arguments
 * are its processing guarantee and its state directory.
 */
public final class RunningCounts {
    public static void main(String[] arguments) {
        var options = new Properties();
        options.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, System.getenv("VLTAVA_BOOTSTRAP"));
        options.put(StreamsConfig.APPLICATION_ID_CONFIG, "running-counts");
        options.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, arguments[0]);
        options.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 100);
        options.put(StreamsConfig.STATE_DIR_CONFIG, arguments[1]);
        options.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        options.put(StreamsConfig.REPARTITION_PURGE_INTERVAL_MS_CONFIG, 200);
        options.put(StreamsConfig.consumerPrefix("session.timeout.ms"), 6000);
        options.put(StreamsConfig.consumerPrefix("heartbeat.interval.ms"), 500);
        options.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        options.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        options.put(
                StreamsConfig.DSL_STORE_SUPPLIERS_CLASS_CONFIG,
                BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        var builder = new StreamsBuilder();
        var byDigit = builder.<String, String>stream("numbers")
                .selectKey((key, number) -> number.substring(number.length() - 1))
                .repartition();
        byDigit.to("seen");
        byDigit.groupByKey()
                .count()
                .toStream()
                .mapValues((digit, count) -> digit + " " + count)
                .to("counts");
        new KafkaStreams(builder.build(), options).start();
    }
}
