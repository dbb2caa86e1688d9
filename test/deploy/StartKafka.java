import java.util.ArrayList;
import java.util.List;
import kafka.docker.KafkaDockerWrapper;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.utils.Exit;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;

/** Formats and starts Kafka in one JVM. Arguments: FILE FORMAT_OPTION..., or none to configure it as its image does. */
public final class StartKafka {
    private StartKafka() {}

    public static void main(String[] arguments) {
        Exit.setExitProcedure((code, message) -> {
            if (code != 0) {
                Runtime.getRuntime().halt(code);
            }
        });
        // The class path has no logger, so a fatal fault would leave no trace.
        Exit.setHaltProcedure((code, message) -> {
            new IllegalStateException(message).printStackTrace();
            Runtime.getRuntime().halt(code);
        });
        try {
            String file = arguments.length == 0 ? "/opt/kafka/config/server.properties" : arguments[0];
            if (arguments.length == 0) {
                KafkaDockerWrapper.main("setup -D /etc/kafka/docker -M /mnt/shared/config -F /opt/kafka/config".split(" "));
            } else {
                List<String> format = new ArrayList<>(List.of("format", "--config"));
                format.addAll(List.of(arguments));
                StorageTool.main(format.toArray(String[]::new));
            }
            KafkaRaftServer server = new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(file), false), Time.SYSTEM);
            server.startup();
            Runtime.getRuntime().addShutdownHook(new Thread(server::shutdown));
            System.out.println("kafka is ready");
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }
}
