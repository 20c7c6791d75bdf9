// Java's consumers for consumers.py, which describes the arguments and the output.

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public record Group(int number, String topic, Properties settings) implements ConsumerRebalanceListener {
    public static void main(String[] arguments) throws Exception {
        var login = "org.apache.kafka.common.security.scram.ScramLoginModule required username='%s' password='%s';";
        var settings = new Properties();
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        settings.put("group.id", arguments[1]);
        settings.put("group.protocol", "consumer");
        settings.put("auto.offset.reset", "earliest");
        settings.put("security.protocol", "SASL_SSL");
        settings.put("sasl.mechanism", "SCRAM-SHA-512");
        settings.put("sasl.jaas.config",
            login.formatted(System.getenv("KAFKA_SASL_USERNAME"), System.getenv("KAFKA_SASL_PASSWORD")));
        settings.put("ssl.truststore.type", "PEM");
        settings.put("ssl.truststore.location", System.getenv("KAFKA_SSL_CA_LOCATION"));
        settings.put("ssl.keystore.type", "PEM");
        settings.put("ssl.keystore.certificate.chain", Files.readString(Path.of(System.getenv("ETCDCTL_CERT"))));
        settings.put("ssl.keystore.key", Files.readString(Path.of(System.getenv("ETCDCTL_KEY"))));
        for (var number : List.of(0, 1)) {
            new Thread(new Group(number, arguments[0], settings)::consume).start();
        }
    }

    /** An exception ends the consumer, as it would end most applications. */
    void consume() {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic), this);
            while (true) {
                for (var it : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(number + " " + it.partition() + " " + it.offset() + " " + it.value());
                }
            }
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        partitions.forEach(it -> System.out.println(number + " " + it.partition()));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
}
