import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.errors.AuthenticationException;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;
import org.apache.kafka.common.utils.Utils;

/** `clients FILE...` tries each client configuration. `rules FILE` fills in a table of principal mappings. */
public final class SaslProbe {
    private SaslProbe() {}

    public static void main(String[] arguments) throws Exception {
        for (String file : List.of(arguments).subList(1, arguments.length)) {
            if (arguments[0].equals("rules")) {
                printMappings(Files.readAllLines(Path.of(file)));
            } else {
                System.out.println("outcome: " + connect(file));
            }
        }
    }

    private static String connect(String file) throws IOException, InterruptedException {
        try (Admin admin = Admin.create(Utils.loadProps(file))) {
            String topic = Path.of(file).getFileName().toString();
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
            for (int attempt = 0; attempt < 200; attempt++) {
                admin.listTopics().names().get();
                if (admin.metrics().values().stream().anyMatch(metric ->
                        metric.metricName().name().equals("successful-reauthentication-total")
                                && (double) metric.metricValue() > 0)) {
                    return "reauthenticated";
                }
                Thread.sleep(100);
            }
            return "never reauthenticated";
        } catch (ExecutionException failure) {
            Throwable cause = failure.getCause();
            String detail = cause instanceof AuthenticationException ? ": " + cause.getMessage() : "";
            return cause.getClass().getSimpleName() + detail;
        }
    }

    /** The first row has the principals and the first column the rules. */
    private static void printMappings(List<String> rows) {
        System.out.println(rows.get(0));
        List<String> header = List.of(rows.get(0).split("\t"));
        for (String row : rows.subList(1, rows.size())) {
            String rules = row.split("\t")[0];
            System.out.print(rules);
            try {
                KerberosShortNamer namer = KerberosShortNamer.fromUnparsedRules("EXAMPLE.COM", List.of(rules.split(",")));
                header.stream().skip(1).forEach(principal -> System.out.print("\t" + user(namer, principal)));
            } catch (IllegalArgumentException invalid) {
                System.out.print("\tinvalid");
            }
            System.out.println();
        }
    }

    private static String user(KerberosShortNamer namer, String principal) {
        try {
            return namer.shortName(KerberosName.parse(principal));
        } catch (IOException | IllegalArgumentException refused) {
            return "-";
        }
    }
}
