import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A share consumer that behaves as share_consumers/mod.rs describes. */
public final class Worker {
    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", arguments[0],
            "group.id", arguments[2],
            "share.acknowledgement.mode", "explicit",
            "max.poll.records", 20);
        var text = new StringDeserializer();
        var consumer = new KafkaShareConsumer<>(config, text, text);
        consumer.subscribe(List.of(arguments[1]));
        while (true) {
            var records = consumer.poll(Duration.ofMillis(200));
            for (var record : records) {
                int count = record.deliveryCount().orElseThrow();
                System.out.print("got " + record.value() + " " + count + "\n");
                consumer.acknowledge(record, verdict(record.value(), count));
            }
            try {
                consumer.commitSync().forEach((partition, failure) -> {
                    for (var record : records.records(partition.topicPartition())) {
                        var verdict = verdict(record.value(), record.deliveryCount().orElseThrow());
                        if (failure.isEmpty() && verdict != AcknowledgeType.RELEASE) {
                            System.out.print("done " + record.value() + "\n");
                        }
                    }
                });
            } catch (KafkaException unconfirmed) {
                System.err.println(unconfirmed);
            }
        }
    }

    private static AcknowledgeType verdict(String value, int count) {
        if (value.startsWith("poison") || value.startsWith("flaky") && count == 1) {
            return AcknowledgeType.RELEASE;
        }
        return value.startsWith("bad") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
    }
}
