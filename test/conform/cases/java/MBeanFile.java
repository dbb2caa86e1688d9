import java.io.IOException;
import java.lang.management.ManagementFactory;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.List;
import java.util.Map;
import java.util.Timer;
import java.util.TimerTask;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.management.JMException;
import javax.management.ObjectName;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;

/**
 * A plugin for `metric.reporters` that writes Kafka's MBeans to the file `mbeans` beside its log directory periodically, so that a test
 * needs no JMX port. A line is `DOMAIN,KEY=VALUE,...,ATTRIBUTE NUMBER`.
 */
public final class MBeanFile implements MetricsReporter {
    private static final AtomicBoolean STARTED = new AtomicBoolean();

    @Override
    public void configure(Map<String, ?> settings) {
        Path file = Path.of(settings.get("log.dirs").toString()).resolveSibling("mbeans");
        if (!STARTED.getAndSet(true)) {
            new Timer(true).schedule(new TimerTask() {
                @Override
                public void run() {
                    try {
                        write(file);
                    } catch (IOException | JMException | RuntimeException error) {
                        // An MBean may be removed while it is read. The next attempt succeeds.
                        System.err.println("cannot write " + file + ": " + error);
                    }
                }
            }, 3000, 3000);
        }
    }

    private static void write(Path file) throws IOException, JMException {
        var server = ManagementFactory.getPlatformMBeanServer();
        var lines = new StringBuilder();
        for (ObjectName name : server.queryNames(new ObjectName("kafka.*:*"), null)) {
            for (var attribute : server.getMBeanInfo(name).getAttributes()) {
                if (server.getAttribute(name, attribute.getName()) instanceof Number value) {
                    lines.append(name.getCanonicalName().replace(':', ',') + "," + attribute.getName() + " " + value + "\n");
                }
            }
        }
        Files.move(Files.writeString(file.resolveSibling("mbeans.new"), lines), file, StandardCopyOption.ATOMIC_MOVE);
    }

    @Override
    public void init(List<KafkaMetric> metrics) {}

    @Override
    public void metricChange(KafkaMetric metric) {}

    @Override
    public void metricRemoval(KafkaMetric metric) {}

    @Override
    public void close() {}
}
