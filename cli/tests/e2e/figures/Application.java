import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A producer and a member of a group with Kafka's defaults. application.rs describes what it prints. */
public class Application {
    static volatile boolean isOver;

    public static void main(String[] args) throws IOException {
        String servers = args[0], topic = args[1];
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> System.out.println("error " + error));
        new Thread(() -> produce(servers, topic, Integer.parseInt(args[2]), Long.parseLong(args[3]))).start();
        Thread consumer = new Thread(() -> consume(servers, topic));
        consumer.start();
        System.in.read();
        isOver = true;
    }

    static void produce(String servers, String topic, int partitions, long intervalMs) {
        int sent = 0;
        try (KafkaProducer<String, String> producer =
                 new KafkaProducer<>(Map.of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer())) {
            for (long due = System.nanoTime(); !isOver; due += intervalMs * 1_000_000) {
                LockSupport.parkNanos(due - System.nanoTime());
                int number = sent++;
                producer.send(
                    new ProducerRecord<>(topic, number % partitions, null, String.format("%-200d", number)),
                    (written, error) -> System.out.println(error == null ? "acked " + number : "error " + error));
            }
        }
        System.out.println("sent " + sent);
    }

    /** Commits by itself, because the errors of automatic commits are only logged. */
    static void consume(String servers, String topic) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", servers, "group.id", topic, "auto.offset.reset", "earliest", "enable.auto.commit", "false");
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        for (long committed = System.nanoTime(); ; ) {
            for (ConsumerRecord<String, String> it : consumer.poll(Duration.ofMillis(100)))
                System.out.println("read " + it.partition() + " " + it.offset() + " " + it.value().trim());
            if (System.nanoTime() - committed > 200_000_000) {
                consumer.commitSync();
                committed = System.nanoTime();
            }
        }
    }
}
