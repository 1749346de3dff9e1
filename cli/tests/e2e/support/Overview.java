import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaFilter;

/** Asks what a web UI such as kafbat asks for its pages, and prints a line for each. */
public class Overview {
    public static void main(String[] args) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[0]))) {
            var cluster = admin.describeCluster(new DescribeClusterOptions().includeAuthorizedOperations(true));
            var brokers = new TreeSet<>(cluster.nodes().get().stream().map(Node::id).toList());
            say("brokers", brokers);
            say("controller is a broker", brokers.contains(cluster.controller().get().id()));
            say("operations", new TreeSet<>(cluster.authorizedOperations().get()));
            say("has metadata.version", admin.describeFeatures().featureMetadata().get().finalizedFeatures().containsKey("metadata.version"));
            var quorum = admin.describeMetadataQuorum().quorumInfo().get();
            say("voters and observers", quorum.voters().size() + " " + quorum.observers().size());

            var partition = new TopicPartition(args[1], 0);
            var logDirs = admin.describeLogDirs(brokers).allDescriptions().get();
            for (int id : brokers) {
                var resource = new ConfigResource(ConfigResource.Type.BROKER, "" + id);
                Config config = admin.describeConfigs(List.of(resource)).all().get().get(resource);
                LogDirDescription dir = logDirs.get(id).values().iterator().next();
                boolean hasSizes = dir.usableBytes().orElse(0) > 0 && dir.replicaInfos().get(partition).size() > 0;
                say("broker " + config.get("node.id").value(), config.get("delete.topic.enable").value() + " " + hasSizes);
            }

            var topic = admin.describeTopics(List.of(args[1])).allTopicNames().get().get(args[1]);
            say("ISR sizes", topic.partitions().stream().map(it -> it.isr().size()).toList());
            var resource = new ConfigResource(ConfigResource.Type.TOPIC, args[1]);
            var options = new DescribeConfigsOptions().includeSynonyms(true).includeDocumentation(true);
            ConfigEntry entry = admin.describeConfigs(List.of(resource), options).all().get().get(resource).get("min.insync.replicas");
            say(entry.name(), entry.value() + " " + entry.source() + " " + !entry.documentation().isEmpty());
            say("end offset", admin.listOffsets(Map.of(partition, OffsetSpec.latest())).all().get().get(partition).offset());
            say("producers", admin.describeProducers(List.of(partition)).all().get().get(partition).activeProducers().size());

            admin.alterConsumerGroupOffsets("readers", Map.of(partition, new OffsetAndMetadata(1))).all().get();
            say("groups", admin.listGroups().all().get().stream().map(GroupListing::groupId).toList());
            say("state", admin.describeConsumerGroups(List.of("readers")).all().get().get("readers").groupState());
            say("committed", admin.listConsumerGroupOffsets("readers").partitionsToOffsetAndMetadata().get().get(partition).offset());
            say("internal", new TreeSet<>(admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get()));
            say("quotas", admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().size());
            try {
                say("ACLs", admin.describeAcls(AclBindingFilter.ANY).values().get().size());
            } catch (ExecutionException refused) {
                say("ACLs", refused.getCause().getClass().getSimpleName());
            }
        }
    }

    static void say(String what, Object value) {
        System.out.println(what + ": " + value);
    }
}
