import java.util.BitSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/**
 * Sends numbers to a topic and reads them, and creates more topics all the time. KafkaWork BROKERS PARTITIONS
 *
 * <p>Before that it creates another topic with so many partitions. While the file "no-topics" exists, it creates none.
 *
 * <p>Prints "done message" for each number that comes back, and "done topic" for each new topic that has a leader. When
 * its input ends, it fails if an acknowledged number or topic is missing.
 */
class KafkaWork {
    static final String TOPIC = "numbers";
    static final long PAUSE_MS = 20;
    static final long PATIENCE_MS = 120_000;

    static volatile boolean isOver = false;
    /** Numbers below this one were acknowledged by all replicas. */
    static final AtomicInteger acknowledged = new AtomicInteger();

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> common = Map.of("bootstrap.servers", arguments[0], "default.api.timeout.ms", "120000");
        try (Admin admin = Admin.create(common)) {
            createTopic(admin, new NewTopic(TOPIC, Optional.of(3), Optional.empty()));
            long began = System.currentTimeMillis();
            int partitions = Integer.parseInt(arguments[1]);
            createTopic(admin, new NewTopic("many-partitions", partitions, (short) 1));
            System.out.println("measured time to create " + partitions + " partitions (s): "
                    + (System.currentTimeMillis() - began) / 1000.0);
            Thread sender = start(() -> send(common));
            Thread creator = start(() -> createTopics(admin));
            Thread reader = start(() -> read(common));
            while (System.in.read() >= 0) {
                // Whoever started this program ends it by closing its input.
            }
            isOver = true;
            for (Thread thread : List.of(sender, creator, reader)) {
                thread.join();
            }
        }
    }

    interface Task {
        void run() throws Exception;
    }

    static Thread start(Task task) {
        Thread thread = new Thread(() -> {
            try {
                task.run();
            } catch (Throwable failure) {
                failure.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
        thread.start();
        return thread;
    }

    static void send(Map<String, Object> common) throws Exception {
        var settings = new java.util.HashMap<>(common);
        settings.putAll(Map.of("acks", "all", "enable.idempotence", "true", "delivery.timeout.ms", "120000", "max.block.ms", "120000"));
        try (var producer = new KafkaProducer<>(settings, new IntegerSerializer(), new IntegerSerializer())) {
            for (int number = 0; !isOver; number++) {
                producer.send(new ProducerRecord<>(TOPIC, number, number)).get();
                acknowledged.set(number + 1);
                Thread.sleep(PAUSE_MS);
            }
        }
    }

    static void read(Map<String, Object> common) {
        var settings = new java.util.HashMap<>(common);
        settings.putAll(Map.of("group.id", "readers", "auto.offset.reset", "earliest"));
        BitSet seen = new BitSet();
        try (var consumer = new KafkaConsumer<>(settings, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            long deadline = Long.MAX_VALUE;
            while (!isOver || seen.cardinality() < acknowledged.get()) {
                for (var entry : consumer.poll(java.time.Duration.ofMillis(100))) {
                    if (!seen.get(entry.value())) {
                        seen.set(entry.value());
                        System.out.println("done message");
                    }
                }
                if (isOver && deadline == Long.MAX_VALUE) {
                    deadline = System.currentTimeMillis() + PATIENCE_MS;
                }
                if (System.currentTimeMillis() > deadline) {
                    throw new AssertionError("of " + acknowledged + " acknowledged numbers, only " + seen.cardinality()
                            + " can be read; the first that is missing is " + seen.nextClearBit(0));
                }
            }
        }
    }

    static void createTopics(Admin admin) throws Exception {
        int count = 0;
        for (; !isOver; count++) {
            createTopic(admin, new NewTopic("topic-" + count, 1, (short) 1));
            System.out.println("done topic");
            do {
                Thread.sleep(PAUSE_MS);
            } while (new java.io.File("no-topics").exists() && !isOver);
        }
        Set<String> names = admin.listTopics().names().get();
        for (int number = 0; number < count; number++) {
            if (!names.contains("topic-" + number)) {
                throw new AssertionError("topic-" + number + " was created and is not there");
            }
        }
    }

    /** Returns when the topic exists and each partition has a leader. */
    static void createTopic(Admin admin, NewTopic topic) throws Exception {
        long deadline = System.currentTimeMillis() + PATIENCE_MS;
        while (true) {
            try {
                admin.createTopics(List.of(topic)).all().get(PATIENCE_MS, TimeUnit.MILLISECONDS);
            } catch (ExecutionException failure) {
                if (!(failure.getCause() instanceof TopicExistsException)) {
                    failure.printStackTrace();
                }
            }
            try {
                var found = admin.describeTopics(List.of(topic.name())).allTopicNames().get().get(topic.name());
                if (found.partitions().stream().allMatch(partition -> partition.leader() != null)) {
                    return;
                }
            } catch (ExecutionException failure) {
                // The broker that was asked does not know the topic yet.
            }
            if (System.currentTimeMillis() > deadline) {
                throw new AssertionError("the topic " + topic.name() + " has no leader");
            }
            Thread.sleep(5);
        }
    }
}
