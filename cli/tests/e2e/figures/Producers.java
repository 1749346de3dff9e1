import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Producers with Kafka's defaults, which take turns to write to every partition. paused.rs describes what it prints. */
public class Producers {
    public static void main(String[] args) {
        String servers = args[0], topic = args[1];
        int count = Integer.parseInt(args[2]), partitions = Integer.parseInt(args[3]);
        long turnNanos = Long.parseLong(args[4]);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> System.out.println("error " + error));
        List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        for (int i = 0; i < count; i++) {
            producers.add(new KafkaProducer<>(Map.of("bootstrap.servers", servers), new ByteArraySerializer(), new ByteArraySerializer()));
            producers.get(i).partitionsFor(topic);
        }
        AtomicLong acked = new AtomicLong();
        Callback done = (written, error) -> {
            if (error == null) acked.incrementAndGet();
            else System.out.println("error " + error);
        };
        byte[] value = new byte[100];
        long start = System.nanoTime();
        for (int turn = 0; ; turn++) {
            for (long wait; (wait = start + turn * turnNanos - System.nanoTime()) > 0; ) LockSupport.parkNanos(wait);
            for (int partition = 0; partition < partitions; partition++)
                producers.get(turn % count).send(new ProducerRecord<>(topic, partition, null, value), done);
            System.out.println((turn + 1L) * partitions + " " + acked.get());
        }
    }
}
