import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.CloseOptions.GroupMembershipOperation;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;

/**
 * A live classic group converts to the consumer protocol (KIP-848) and back, without losing or repeating a record. In
 * between it has a classic member, a member with a regular expression and a static member.
 */
public final class ConsumerProtocol {
    private static final String TOPIC = Fixture.PREFIX + "topic";
    private static final String GROUP = Fixture.PREFIX + "group";
    private static final int PARTITIONS = 6;
    private static final Map<String, Integer> DELIVERIES = new ConcurrentHashMap<>();
    private static final List<Member> MEMBERS = new ArrayList<>();
    private static int produced;

    private enum Kind { CLASSIC, PATTERN, STATIC }

    /** Polls and commits on its own thread until it is closed. */
    private static final class Member extends Thread {
        final Kind kind;
        volatile Set<TopicPartition> owned = Set.of();
        volatile ConsumerGroupMetadata metadata;
        volatile GroupMembershipOperation closing;
        volatile Throwable error;

        Member(Kind kind) {
            this.kind = kind;
            setDaemon(true);
        }

        @Override
        public void run() {
            // Auto-commit also commits before a revocation, in both protocols.
            Map<String, Object> options = new HashMap<>(Map.of("group.id", GROUP, "auto.offset.reset", "earliest"));
            options.putAll(switch (kind) {
                case CLASSIC -> Map.of("group.protocol", "classic", "heartbeat.interval.ms", 200);
                case PATTERN -> Map.of("group.protocol", "consumer");
                case STATIC -> Map.of("group.protocol", "consumer", "group.instance.id", "static");
            });
            try {
                var consumer = new KafkaConsumer<String, String>(Fixture.options(options));
                if (kind == Kind.PATTERN) {
                    consumer.subscribe(new SubscriptionPattern(Fixture.PREFIX + "to[a-z]+"));
                } else {
                    consumer.subscribe(List.of(TOPIC));
                }
                while (closing == null) {
                    consumer.poll(Fixture.POLL).forEach(record -> DELIVERIES.merge(record.value(), 1, Integer::sum));
                    owned = Set.copyOf(consumer.assignment());
                    metadata = consumer.groupMetadata();
                }
                consumer.close(CloseOptions.groupMembershipOperation(closing));
            } catch (Throwable thrown) {
                error = thrown;
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        Fixture.createTopic(TOPIC, PARTITIONS, Map.of());
        Member classic = join(Kind.CLASSIC);
        consumeAs(GroupType.CLASSIC);

        Member pattern = join(Kind.PATTERN);
        Member first = join(Kind.STATIC);
        consumeAs(GroupType.CONSUMER);
        var upgraded = describe().members().stream().map(member -> member.upgraded().orElseThrow()).sorted().toList();
        Fixture.requireEqual(upgraded, List.of(false, true, true), "which members use the consumer protocol");

        var epoch = describe().groupEpoch();
        close(first, GroupMembershipOperation.REMAIN_IN_GROUP);
        Member second = join(Kind.STATIC);
        consumeAs(GroupType.CONSUMER);
        Fixture.requireEqual(second.owned, first.owned, "the partitions of the restarted static member");
        Fixture.requireEqual(describe().groupEpoch(), epoch, "the group epoch after its restart");
        commitInTransaction(pattern.metadata);

        close(pattern, GroupMembershipOperation.LEAVE_GROUP);
        // As in Kafka, a classic member that is an epoch behind at the downgrade cannot commit, and reads records again.
        consumeAs(GroupType.CONSUMER);
        close(second, GroupMembershipOperation.LEAVE_GROUP);
        consumeAs(GroupType.CLASSIC);
        close(classic, GroupMembershipOperation.LEAVE_GROUP);

        Fixture.requireEqual(Set.copyOf(DELIVERIES.values()), Set.of(1), "deliveries per record");
        var offsets = committed();
        for (int partition = 0; partition < PARTITIONS; partition++) {
            long offset = offsets.get(new TopicPartition(TOPIC, partition)).offset();
            Fixture.requireEqual(offset, (long) produced / PARTITIONS, "the offset of partition " + partition);
        }
    }

    /** Waits for a balanced assignment, checks the group's type, and passes new records through it. */
    private static void consumeAs(GroupType type) throws Exception {
        await("a balanced assignment", () -> {
            var all = MEMBERS.stream().flatMap(member -> member.owned.stream()).collect(Collectors.toSet());
            return all.size() == PARTITIONS && MEMBERS.stream().allMatch(member -> member.owned.size() == PARTITIONS / MEMBERS.size());
        });
        Fixture.requireEqual(Fixture.type(GROUP), type, "the listed type");
        Fixture.requireEqual(describe().type(), type, "the described type");
        var numbers = IntStream.range(produced, produced + 10 * PARTITIONS);
        Fixture.produce(numbers.mapToObj(i -> new ProducerRecord<String, String>(TOPIC, i % PARTITIONS, null, "" + i)).toList());
        produced += 10 * PARTITIONS;
        await(produced + " records", () -> DELIVERIES.size() == produced);
    }

    /** Uses another topic, so that the members' own commits do not overwrite the offset. */
    private static void commitInTransaction(ConsumerGroupMetadata member) throws Exception {
        var partition = new TopicPartition(Fixture.PREFIX + "other", 0);
        Fixture.createTopic(partition.topic(), 1, Map.of());
        try (var producer = new KafkaProducer<String, String>(Fixture.options(Map.of("transactional.id", GROUP)))) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(7)), member);
            producer.commitTransaction();
        }
        await("the transactional offset", () -> new OffsetAndMetadata(7).equals(committed().get(partition)));
    }

    private static Member join(Kind kind) {
        var member = new Member(kind);
        MEMBERS.add(member);
        member.start();
        return member;
    }

    private static void close(Member member, GroupMembershipOperation operation) throws Exception {
        member.closing = operation;
        await("a member to close", () -> !member.isAlive());
        Fixture.requireEqual(member.error, null, "the error on closing");
        MEMBERS.remove(member);
    }

    private static ConsumerGroupDescription describe() throws Exception {
        return Fixture.ADMIN.describeConsumerGroups(List.of(GROUP)).all().get().get(GROUP);
    }

    private static Map<TopicPartition, OffsetAndMetadata> committed() throws Exception {
        return Fixture.ADMIN.listConsumerGroupOffsets(GROUP).partitionsToOffsetAndMetadata().get();
    }

    private static void await(String what, Callable<Boolean> condition) throws Exception {
        Fixture.await(what, () -> {
            MEMBERS.forEach(member -> Fixture.requireEqual(member.error, null, "the error of the " + member.kind + " member"));
            return condition.call();
        });
    }
}
