import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.SchemaBuilder;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecord;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecordBuilder;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;
import org.apache.flink.formats.avro.registry.confluent.ConfluentSchemaRegistryCoder;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Confluent's Java client as Flink bundles it, behind the coder of Flink's avro-confluent format. */
public final class FlinkClient {
    private static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    private static final String TOPIC = System.getenv("TOPIC");
    private static final String SUBJECT = TOPIC + "-value";
    private static final Schema OLD = order().endRecord();
    private static final Schema NEW = order().name("quantity").type().intType().intDefault(1).endRecord();
    private static final Schema INCOMPATIBLE = order().requiredString("customer").endRecord();

    private FlinkClient() {}

    public static void main(String[] arguments) throws Exception {
        String[] urls = System.getenv("REGISTRIES").split(",");
        GenericRecord coffee = new GenericRecordBuilder(NEW).set("item", "coffee").set("quantity", 2).build();
        Map<String, Object> options = Map.of("bootstrap.servers", BOOTSTRAP);
        try (var producer = new KafkaProducer<>(options, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>(TOPIC, encode(urls[0], tea(OLD)))).get();
            producer.send(new ProducerRecord<>(TOPIC, encode(urls[1], coffee))).get();
        }

        List<String> reasons = registry(urls[0]).testCompatibilityVerbose(SUBJECT, new AvroSchema(INCOMPATIBLE));
        require(true, reasons.get(0).contains("customer"));
        try {
            registry(urls[0]).register(SUBJECT, new AvroSchema(INCOMPATIBLE));
            throw new AssertionError("an incompatible schema was registered");
        } catch (RestClientException refusal) {
            require(409, refusal.getStatus());
        }
        require(List.of(1, 2), registry(urls[2]).getAllVersions(SUBJECT));
        require(1, registry(urls[2]).getVersion(SUBJECT, new AvroSchema(OLD)));
        require(NEW.toString(), registry(urls[2]).getLatestSchemaMetadata(SUBJECT).getSchema());

        require(List.of(tea(NEW), coffee), consume(urls[2], 2));
    }

    /** A client with empty caches. */
    private static CachedSchemaRegistryClient registry(String url) {
        return new CachedSchemaRegistryClient(url, 1000);
    }

    private static SchemaBuilder.FieldAssembler<Schema> order() {
        return SchemaBuilder.record("Order").namespace("shop").fields().requiredString("item");
    }

    private static GenericRecord tea(Schema schema) {
        return new GenericRecordBuilder(schema).set("item", "tea").build();
    }

    private static byte[] encode(String url, GenericRecord value) throws Exception {
        var bytes = new ByteArrayOutputStream();
        new ConfluentSchemaRegistryCoder(SUBJECT, registry(url)).writeSchema(value.getSchema(), bytes);
        new GenericDatumWriter<>(value.getSchema()).write(value, EncoderFactory.get().directBinaryEncoder(bytes, null));
        return bytes.toByteArray();
    }

    /** Reads the records under the new schema. */
    private static List<GenericRecord> consume(String url, int count) throws Exception {
        var coder = new ConfluentSchemaRegistryCoder(registry(url));
        List<GenericRecord> values = new ArrayList<>();
        Map<String, Object> options = Map.of("bootstrap.servers", BOOTSTRAP, "group.id", TOPIC, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(options, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            while (values.size() < count) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    var bytes = new ByteArrayInputStream(record.value());
                    var reader = new GenericDatumReader<GenericRecord>(coder.readSchema(bytes), NEW);
                    values.add(reader.read(null, DecoderFactory.get().binaryDecoder(bytes, null)));
                }
            }
        }
        return values;
    }

    private static void require(Object expected, Object actual) {
        if (!expected.equals(actual)) {
            throw new AssertionError("expected " + expected + ", found " + actual);
        }
    }
}
