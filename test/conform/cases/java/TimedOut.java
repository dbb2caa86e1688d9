import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** A producer whose transaction has timed out aborts it and continues with the next one. */
public final class TimedOut {
    public static void main(String[] arguments) throws Exception {
        String bootstrap = System.getenv("BOOTSTRAP");
        String name = System.getenv("PREFIX") + "slow";
        Map<String, Object> options =
                Map.of("bootstrap.servers", bootstrap, "transactional.id", name, "transaction.timeout.ms", 5000);
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", bootstrap));
                var producer = new KafkaProducer<>(options, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(name, "aborted")).get();
            while (admin.describeTransactions(List.of(name)).description(name).get().state() != TransactionState.COMPLETE_ABORT) {
                Thread.sleep(200);
            }
            producer.abortTransaction();
            producer.beginTransaction();
            long offset = producer.send(new ProducerRecord<>(name, "committed")).get().offset();
            producer.commitTransaction();
            if (offset != 2) {
                throw new AssertionError("expected offset 2, after one record and its marker, but found " + offset);
            }
        }
    }
}
