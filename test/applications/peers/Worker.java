import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The worker of {@code src/application/handover.rs}, with Java's client. */
public final class Worker {
    private static final int RECORDS_BEFORE_FAULT = 10;
    private static final int UNCLOSED_RECORDS = 1000;
    private static final Duration POLL = Duration.ofMillis(100);

    private final FileOutputStream history = new FileOutputStream(FileDescriptor.out);
    private final Map<String, String> plan = new HashMap<>();
    private final CountDownLatch resumed = new CountDownLatch(1);
    private final String member;
    private final String name;
    private final String bootstrap;
    private volatile boolean isClosing;
    private int received;

    private Worker(String[] arguments) {
        member = arguments[0];
        name = arguments[1];
        bootstrap = arguments[2];
        for (String choice : List.of(arguments).subList(3, arguments.length)) {
            plan.put(choice.split("=")[0], choice.split("=")[1]);
        }
    }

    public static void main(String[] arguments) throws Exception {
        var worker = new Worker(arguments);
        Thread.ofPlatform().daemon().start(worker::obey);
        switch (worker.plan.get("api")) {
            case "send" -> worker.sendWithoutClosing();
            case "transform" -> worker.transformUntilClosed();
            default -> worker.serial();
        }
    }

    private void obey() {
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().forEach(command -> {
            isClosing = command.equals("close");
            resumed.countDown();
        });
        // The director is gone.
        Runtime.getRuntime().halt(1);
    }

    private void sendWithoutClosing() throws IOException {
        var producer = producer(Map.of("bootstrap.servers", bootstrap));
        for (long id = 0; id < UNCLOSED_RECORDS; id++) {
            event("send " + id + " 0");
            producer.send(output(id));
            event("accepted " + id);
        }
    }

    private void serial() throws IOException, InterruptedException {
        var consumer = subscribe();
        while (!isClosing) {
            var ids = ids(consumer.poll(POLL));
            if (is("fault", "partial") && isFaultDue(ids)) {
                handle(ids.subList(0, ids.size() / 2));
                event("rewind by exiting before the end of a poll");
                break;
            }
            handle(ids);
            if (is("commit", "sync") && !ids.isEmpty()) {
                try {
                    consumer.commitSync();
                } catch (KafkaException error) {
                    event("rewind after " + error);
                }
            }
        }
        if (!member.equals("1") || !is("ending", "drop")) {
            consumer.close();
        }
    }

    private void transformUntilClosed() throws IOException, InterruptedException {
        Map<String, Object> options = Map.of(
                "bootstrap.servers", bootstrap,
                "transactional.id", name + "-" + member,
                "transaction.timeout.ms", is("fault", "all") ? 8000 : 600_000);
        while (!isClosing) {
            try (var consumer = subscribe(); var producer = producer(options)) {
                transform(consumer, producer);
            } catch (KafkaException error) {
                event("rewind after " + error);
            }
        }
    }

    private void transform(KafkaConsumer<byte[], byte[]> consumer, KafkaProducer<byte[], byte[]> producer)
            throws IOException, InterruptedException {
        producer.initTransactions();
        while (!isClosing) {
            var records = consumer.poll(POLL);
            if (records.isEmpty()) {
                continue;
            }
            var early = consumer.groupMetadata();
            producer.beginTransaction();
            ids(records).forEach(id -> producer.send(output(id)));
            producer.flush();
            handle(ids(records));
            var group = is("metadata", "late") ? consumer.groupMetadata() : early;
            producer.sendOffsetsToTransaction(records.nextOffsets(), group);
            producer.commitTransaction();
        }
    }

    private void handle(List<Long> ids) throws IOException, InterruptedException {
        if (is("fault", "stall", "suspend", "cut") && isFaultDue(ids)) {
            event("parked " + ids.stream().map(String::valueOf).collect(Collectors.joining(" ")));
            resumed.await();
        }
        for (long id : ids) {
            event("begin " + id);
            if (is("fault", "all")) {
                Thread.sleep(5);
            }
            event("end " + id);
        }
    }

    private boolean isFaultDue(List<Long> ids) {
        boolean isRipe = received >= RECORDS_BEFORE_FAULT;
        received += ids.size();
        return isRipe && !ids.isEmpty() && member.equals("1") && resumed.getCount() > 0;
    }

    private KafkaConsumer<byte[], byte[]> subscribe() {
        Map<String, Object> options = new HashMap<>(plan);
        options.keySet().removeIf(option -> !option.contains("."));
        options.putAll(Map.of("bootstrap.servers", bootstrap, "group.id", name));
        options.computeIfPresent("partition.assignment.strategy", (_, strategy) ->
                (strategy.equals("range") ? RangeAssignor.class : CooperativeStickyAssignor.class).getName());
        if (is("api", "stream")) {
            options.put("max.poll.records", 1);
        }
        if (is("static", "yes") && member.equals("1")) {
            options.put("group.instance.id", member);
        }
        var consumer = new KafkaConsumer<>(options, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(name));
        return consumer;
    }

    private static KafkaProducer<byte[], byte[]> producer(Map<String, Object> options) {
        return new KafkaProducer<>(options, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private ProducerRecord<byte[], byte[]> output(long id) {
        var value = ByteBuffer.allocate(Long.BYTES * (1 + Math.floorMod(id * 37, 61)));
        while (value.hasRemaining()) {
            value.putLong(id);
        }
        var key = ByteBuffer.allocate(Long.BYTES).putLong(id % Long.parseLong(plan.get("keys")));
        var record = new ProducerRecord<>(name + "-output", key.array(), value.array());
        record.headers().add("source", "test".getBytes(StandardCharsets.UTF_8));
        return record;
    }

    private static List<Long> ids(Iterable<ConsumerRecord<byte[], byte[]>> records) {
        List<Long> ids = new ArrayList<>();
        records.forEach(record -> ids.add(ByteBuffer.wrap(record.value()).getLong()));
        return ids;
    }

    private boolean is(String choice, String... values) {
        return List.of(values).contains(plan.getOrDefault(choice, ""));
    }

    private void event(String text) throws IOException {
        history.write((member + " " + text + "\n").getBytes(StandardCharsets.UTF_8));
    }
}
