import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecord;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;
import org.apache.flink.formats.avro.registry.confluent.ConfluentSchemaRegistryCoder;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Reads the record of the Rust client's Avro serializer with Confluent's Java client, and writes the same value. */
public final class FlinkEcho {
    private static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    private static final String TOPIC = System.getenv("TOPIC");

    private FlinkEcho() {}

    public static void main(String[] arguments) throws Exception {
        var registry = new CachedSchemaRegistryClient(System.getenv("REGISTRIES").split(",")[1], 1000);
        var coder = new ConfluentSchemaRegistryCoder(TOPIC + "-value", registry);
        var input = new ByteArrayInputStream(first());
        Schema schema = coder.readSchema(input);
        GenericRecord order = new GenericDatumReader<GenericRecord>(schema).read(null, DecoderFactory.get().binaryDecoder(input, null));
        String found = List.of(order.get("item"), order.get("price"), order.get("size"), order.get("weights"), order.get("placed_at")).toString();
        if (!found.equals("[k\u00e1va, {\"cents\": -250}, LARGE, [1.5, 2.0], 1714550400000]")) {
            throw new AssertionError(found);
        }

        var output = new ByteArrayOutputStream();
        coder.writeSchema(schema, output);
        new GenericDatumWriter<>(schema).write(order, EncoderFactory.get().directBinaryEncoder(output, null));
        Map<String, Object> options = Map.of("bootstrap.servers", BOOTSTRAP);
        try (var producer = new KafkaProducer<>(options, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>(TOPIC, output.toByteArray())).get();
        }
    }

    private static byte[] first() {
        Map<String, Object> options = Map.of("bootstrap.servers", BOOTSTRAP, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(options, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(new TopicPartition(TOPIC, 0)));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    return record.value();
                }
            }
        }
    }
}
