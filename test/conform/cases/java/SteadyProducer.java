import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes to every partition every 50 ms with the default settings, until it is killed. Prints "PARTITION OFFSET KEY" for each
 * acknowledgement, and "failed" with the cause for each error. Arguments: the bootstrap servers, the topic and its partition count.
 */
public final class SteadyProducer {
    private static final String VALUE = "x".repeat(1000);

    private SteadyProducer() {}

    public static void main(String[] arguments) throws InterruptedException {
        int partitions = Integer.parseInt(arguments[2]);
        Map<String, Object> options = Map.of("bootstrap.servers", arguments[0]);
        try (var producer = new KafkaProducer<>(options, new StringSerializer(), new StringSerializer())) {
            for (long round = 0; ; round++) {
                String key = "client-" + round;
                for (int partition = 0; partition < partitions; partition++) {
                    producer.send(new ProducerRecord<>(arguments[1], partition, key, VALUE), (stored, error) ->
                            System.out.println(error == null ? stored.partition() + " " + stored.offset() + " " + key : "failed " + error));
                }
                Thread.sleep(50);
            }
        }
    }
}
