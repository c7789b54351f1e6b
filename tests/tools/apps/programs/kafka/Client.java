import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.StringJoiner;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Client BROKERS: answers each line "create TOPIC", "send TOPIC TEXT" or "read TOPIC" with "ok ..." or "failed ...". */
public class Client {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "max.block.ms", 10_000,
            "request.timeout.ms", 10_000, "delivery.timeout.ms", 10_000, "default.api.timeout.ms", 10_000);
        for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split(" ");
            try {
                System.out.println("ok " + switch (words[0]) {
                    case "create" -> create(settings, words[1]);
                    case "send" -> send(settings, words[1], words[2]);
                    default -> read(settings, new TopicPartition(words[1], 0));
                });
            } catch (Exception error) {
                System.out.println("failed " + error);
            }
        }
    }

    static Object create(Map<String, Object> settings, String topic) throws Exception {
        try (Admin admin = Admin.create(settings)) {
            return admin.createTopics(List.of(new NewTopic(topic, 1, (short) 2))).topicId(topic).get();
        }
    }

    /** Each message has a producer of its own. If a producer id is given out twice, the message is dropped as a duplicate. */
    static Object send(Map<String, Object> settings, String topic, String text) throws Exception {
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        try {
            return producer.send(new ProducerRecord<>(topic, text)).get(10, java.util.concurrent.TimeUnit.SECONDS);
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    static Object read(Map<String, Object> settings, TopicPartition partition) {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            var texts = new StringJoiner(" ");
            for (int polls = 0; polls < 30 && consumer.position(partition) < end; polls++) {
                consumer.poll(Duration.ofSeconds(1)).forEach(message -> texts.add(message.value()));
            }
            return texts;
        }
    }
}
