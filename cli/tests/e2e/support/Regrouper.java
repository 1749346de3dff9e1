import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.message.StreamsGroupTopologyDescriptionUpdateRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.Stores;

/**
 * With the arguments ADDRESS STATE-DIR PORT: counts how often each value occurs in `words`, exactly
 * once and in a streams group, until it is killed. With ADDRESS alone: sends a topology description,
 * which Kafka Streams does only at a broker's request, and prints the errors in the response.
 */
public class Regrouper {
    public static void main(String[] args) throws Exception {
        if (args.length == 1) {
            describeTopology(args[0]);
            return;
        }
        Properties settings = new Properties();
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "app");
        settings.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, "streams");
        settings.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
        settings.put(StreamsConfig.STATE_DIR_CONFIG, args[1]);
        // Only announced: nothing listens there, and nothing connects.
        settings.put(StreamsConfig.APPLICATION_SERVER_CONFIG, "127.0.0.1:" + args[2]);
        settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        settings.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 100);
        // Every record has its count in the output.
        settings.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        // The transaction of a killed instance holds readers back until it times out.
        settings.put(StreamsConfig.producerPrefix("transaction.timeout.ms"), 5000);
        settings.put(StreamsConfig.consumerPrefix("max.poll.records"), 20);
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("words", Consumed.with(Serdes.String(), Serdes.String()))
            .groupBy((key, word) -> word, Grouped.with(Serdes.String(), Serdes.String()))
            .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts"))
                .withKeySerde(Serdes.String()).withValueSerde(Serdes.Long()))
            .toStream().mapValues(String::valueOf)
            .to("counts", Produced.with(Serdes.String(), Serdes.String()));
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.start();
        Thread.sleep(Duration.ofMinutes(5).toMillis());
        streams.close();
    }

    static void describeTopology(String address) throws Exception {
        var api = ApiKeys.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE;
        var header = new RequestHeader(api, (short) 0, "test", 1);
        var data = new StreamsGroupTopologyDescriptionUpdateRequestData().setGroupId("app").setMemberId("m");
        ByteBuffer request = RequestUtils.serialize(header.data(), header.headerVersion(), data, (short) 0);
        String[] at = address.split(":");
        try (Socket socket = new Socket(at[0], Integer.parseInt(at[1]))) {
            var out = new DataOutputStream(socket.getOutputStream());
            out.writeInt(request.remaining());
            out.write(request.array(), 0, request.remaining());
            var in = new DataInputStream(socket.getInputStream());
            ByteBuffer response = ByteBuffer.wrap(in.readNBytes(in.readInt()));
            System.out.println(AbstractResponse.parseResponse(response, header).errorCounts());
        }
    }
}
