import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import javax.net.ssl.SSLSocket;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/**
 * Runs cases.txt with Kafka's TLS code at both ends. Given a Vltava binary, connects Kafka's client end to that instead, in the
 * cases on which the two agree.
 */
public final class Oracle {
    private static final InetAddress LOOPBACK = InetAddress.getLoopbackAddress();
    private static final byte[] API_VERSIONS = {0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, -1, -1};

    public static void main(String[] args) throws Exception {
        int runs = 0;
        int differences = 0;
        for (String line : Files.readAllLines(Path.of(args[0]))) {
            String[] columns = line.split(" \\| ");
            if (line.isEmpty() || line.startsWith("#")) continue;
            if (args.length > 1 && columns[2].startsWith("CN=") != columns[3].startsWith("CN=")) continue;
            for (char side : columns[0].toCharArray()) {
                for (String version : List.of("TLSv1.2", "TLSv1.3")) {
                    var client = settings(columns[1], side == 'c', version);
                    var server = settings(columns[1], side == 's', version);
                    String found;
                    try {
                        // A broker does not tell a client its principal.
                        var subjects = args.length > 1 ? List.of(columns[2].replace("refused", "accepted"), vltava(args[1], client, server))
                            : kafka(client, server);
                        found = subjects.get(side == 'c' ? 0 : 1);
                    } catch (Exception error) {
                        found = "refused: " + error;
                    }
                    runs++;
                    if (!found.split(":")[0].equals(columns[2])) {
                        differences++;
                        System.out.println(side + " " + version + " " + columns[1] + ": " + found);
                    }
                }
            }
        }
        System.out.println(runs + " handshakes, " + differences + " differences");
        System.exit(differences == 0 ? 0 : 1);
    }

    private static Map<String, String> settings(String given, boolean isOwn, String version) {
        var pairs = new ArrayList<>(List.of("keystore=good.pem", "truststore=ca.crt", "enabled.protocols=" + version));
        for (String pair : given.split(" ")) {
            if (pair.startsWith("peer.") != isOwn) pairs.add(pair.replaceFirst("^peer.", ""));
        }
        var settings = new HashMap<String, String>();
        for (String pair : pairs) {
            String name = "ssl." + pair.split("=")[0];
            String value = pair.split("=", 2)[1];
            if (name.endsWith("store")) {
                String type = Map.of("jks", "JKS", "p12", "PKCS12", "jceks", "JCEKS").getOrDefault(value.replaceAll(".*\\.", ""), "PEM");
                settings.put(name + ".type", type);
                settings.put(name + ".password", type.equals("PEM") ? "" : "secret");
                name += ".location";
            }
            settings.put(name, value);
        }
        settings.values().removeIf(String::isEmpty);
        return settings;
    }

    private static SSLSocket wrap(Socket plain, Map<String, String> settings, boolean isClient) throws Exception {
        var factory = new DefaultSslEngineFactory();
        var parsed = new ConfigDef().withClientSslSupport().parse(settings);
        parsed.put("ssl.client.auth", "required");
        factory.configure(parsed);
        String identification = settings.getOrDefault("ssl.endpoint.identification.algorithm", "");
        var engine = isClient ? factory.createClientSslEngine("localhost", 0, identification) : factory.createServerSslEngine("localhost", 0);
        plain.setTcpNoDelay(true);
        plain.setSoTimeout(30_000);
        var socket = (SSLSocket) factory.sslContext().getSocketFactory().createSocket(plain, "localhost", 0, true);
        socket.setUseClientMode(isClient);
        socket.setSSLParameters(engine.getSSLParameters());
        return socket;
    }

    private static String exchange(Socket plain, Map<String, String> settings, boolean isClient) throws Exception {
        try (plain) {
            SSLSocket socket = wrap(plain, settings, isClient);
            if (isClient) socket.getOutputStream().write(API_VERSIONS);
            if (socket.getInputStream().read() < 0) throw new IllegalStateException("closed");
            if (!isClient) socket.getOutputStream().write(0);
            return socket.getSession().getPeerPrincipal().getName();
        }
    }

    /** The subjects of the client and the server. */
    private static List<String> kafka(Map<String, String> client, Map<String, String> server) throws Exception {
        try (var listener = new ServerSocket(0, 1, LOOPBACK)) {
            var served = new FutureTask<>(() -> exchange(listener.accept(), server, false));
            new Thread(served).start();
            String subject = exchange(new Socket(LOOPBACK, listener.getLocalPort()), client, true);
            return List.of(served.get(), subject);
        }
    }

    /** The subject of the server. */
    private static String vltava(String binary, Map<String, String> client, Map<String, String> server) throws Exception {
        int port;
        try (var free = new ServerSocket(0, 1, LOOPBACK)) {
            port = free.getLocalPort();
        }
        var file = new java.util.Properties();
        file.putAll(server);
        // SSL binds first, or the other listener could be given its port.
        file.putAll(Map.of("listeners", "SSL://127.0.0.1:" + port + ",PLAINTEXT://127.0.0.1:0", "ssl.client.auth", "required",
            "vltava.http.listen", "none", "log.dirs", "data", "inter.broker.listener.name", "PLAINTEXT"));
        try (var out = Files.newOutputStream(Path.of("server.properties"))) {
            file.store(out, null);
        }
        Process broker = new ProcessBuilder(binary, "serve", "--config", "server.properties").redirectErrorStream(true)
            .redirectOutput(Path.of("broker.log").toFile()).start();
        try {
            for (int attempt = 0; attempt < 3000 && broker.isAlive(); attempt++) {
                try {
                    return exchange(new Socket(LOOPBACK, port), client, true);
                } catch (java.net.ConnectException notYet) {
                    Thread.sleep(10);
                }
            }
            throw new IllegalStateException(Files.readString(Path.of("broker.log")).strip());
        } finally {
            broker.destroyForcibly().waitFor();
            new ProcessBuilder("rm", "-rf", "data").start().waitFor();
        }
    }
}
