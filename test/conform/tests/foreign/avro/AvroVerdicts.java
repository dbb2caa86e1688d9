import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;

/**
 * Reads a file with a reader's and a writer's schema on each line, separated by a tab. For each line, prints "invalid", or the
 * reader's canonical text, its normalized text and the error types, also separated by tabs.
 */
public final class AvroVerdicts {
    private static final Pattern ERROR_TYPE = Pattern.compile("errorType:'(\\w+)'");

    private AvroVerdicts() {}

    public static void main(String[] arguments) throws Exception {
        PrintStream out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            String[] texts = line.split("\t", -1);
            out.println(verdict(texts[0], texts[1]));
        }
        out.flush();
    }

    private static String verdict(String readerText, String writerText) {
        AvroSchema reader;
        AvroSchema writer;
        try {
            reader = new AvroSchema(readerText);
            writer = new AvroSchema(writerText);
        } catch (RuntimeException invalid) {
            return "invalid";
        }
        Set<String> types = new TreeSet<>();
        for (String message : reader.isBackwardCompatible(writer)) {
            Matcher matcher = ERROR_TYPE.matcher(message);
            types.add(matcher.find() ? matcher.group(1) : "EXCEPTION");
        }
        return reader.canonicalString() + "\t" + normalized(reader) + "\t" + String.join(",", types);
    }

    /** Empty if the client fails, as it does for integers beyond 64 bits. */
    private static String normalized(AvroSchema schema) {
        try {
            return schema.normalize().canonicalString();
        } catch (RuntimeException failure) {
            return "";
        }
    }
}
