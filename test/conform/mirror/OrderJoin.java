import java.io.IOException;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.KTable;

/** Joins orders to their customers by a foreign key, until its input ends. Arguments: BOOTSTRAP STATE_DIR. */
public final class OrderJoin {
    private OrderJoin() {}

    public static void main(String[] arguments) throws IOException {
        Properties properties = new Properties();
        properties.put("application.id", "order-join");
        properties.put("bootstrap.servers", arguments[0]);
        properties.put("state.dir", arguments[1]);
        properties.put("processing.guarantee", "exactly_once_v2");
        properties.put("default.key.serde", Serdes.StringSerde.class);
        properties.put("default.value.serde", Serdes.StringSerde.class);
        properties.put("repartition.purge.interval.ms", 1000);
        properties.put("session.timeout.ms", 10_000);
        properties.put("transaction.timeout.ms", 60_000);
        StreamsBuilder builder = new StreamsBuilder();
        KTable<String, String> orders = builder.table("orders");
        KTable<String, String> customers = builder.table("customers");
        orders.join(customers, (String customer) -> customer, (customer, name) -> name)
                .toStream()
                .to("joined");
        try (KafkaStreams streams = new KafkaStreams(builder.build(), properties)) {
            streams.start();
            System.in.readAllBytes();
        }
    }
}
