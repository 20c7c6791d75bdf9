// The Flink job of flink.py. Its arguments are the brokers and the number of records. The sink has Flink's default
// settings. The job fails once after a checkpoint, so it must abort a transaction and write those records again.

import java.util.Map;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

public class FlinkSink {
    static class FailOnce extends RichMapFunction<Long, String> implements CheckpointListener {
        private int seen;
        private int failing;

        public void notifyCheckpointComplete(long checkpoint) {
            if (seen > 0 && failing == 0) failing = seen + 10;
        }

        public String map(Long number) throws InterruptedException {
            if (getRuntimeContext().getTaskInfo().getAttemptNumber() == 0) {
                Thread.sleep(100);
                if (++seen == failing) throw new IllegalStateException("the planned failure");
            }
            return number.toString();
        }
    }

    public static void main(String[] arguments) throws Exception {
        var job = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(Map.of(
            "execution.checkpointing.interval", "3s",
            "restart-strategy.type", "fixed-delay",
            "restart-strategy.fixed-delay.attempts", "1",
            "jobmanager.bind-host", "127.0.0.1",
            "taskmanager.bind-host", "127.0.0.1",
            "rest.bind-address", "127.0.0.1")));
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(arguments[0])
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("flink")
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                .setTopic("numbers").setValueSerializationSchema(new SimpleStringSchema()).build());
        job.fromSequence(0, Long.parseLong(arguments[1]) - 1).map(new FailOnce()).sinkTo(sink.build());
        job.execute();
    }
}
