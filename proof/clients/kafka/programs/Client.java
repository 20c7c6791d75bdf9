// Java's client for clients.py, which describes the arguments.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Client {
    static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in));

    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("produce")) {
            produce(arguments[1], arguments[2], arguments[3]);
        } else {
            consume(arguments[1], arguments[2], arguments[3]);
        }
    }

    static void produce(String brokers, String topic, String codec) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "compression.type", codec);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            var records = INPUT.lines().map(line -> line.split("\t"));
            for (var sent : records.map(it -> producer.send(new ProducerRecord<>(topic, it[0], it[1]))).toList()) {
                sent.get();
            }
        }
    }

    static void consume(String brokers, String topic, String name) {
        var end = CompletableFuture.runAsync(() -> INPUT.lines().count());
        Map<String, Object> settings =
            Map.of("bootstrap.servers", brokers, "group.id", topic, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!end.isDone()) {
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    System.out.print(name + "\t" + record.key() + "\t" + record.value() + "\n");
                }
            }
        }
    }
}
