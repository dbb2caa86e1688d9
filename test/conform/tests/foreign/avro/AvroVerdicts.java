import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.parsing.ResolvingGrammarGenerator;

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

    private static String verdict(String readerText, String writerText) throws ReflectiveOperationException {
        AvroSchema reader;
        AvroSchema writer;
        try {
            reader = new AvroSchema(readerText);
            writer = new AvroSchema(writerText);
        } catch (RuntimeException invalid) {
            return "invalid";
        }
        String texts = reader.canonicalString() + "\t" + normalized(reader);
        removeUnusableDefaults(reader.rawSchema(), new TreeSet<>());
        Set<String> types = new TreeSet<>();
        for (String message : reader.isBackwardCompatible(writer)) {
            Matcher matcher = ERROR_TYPE.matcher(message);
            types.add(matcher.find() ? matcher.group(1) : "EXCEPTION");
        }
        return texts + "\t" + String.join(",", types);
    }

    /** The checker counts every default, also one on which Avro's reader fails. */
    private static void removeUnusableDefaults(Schema schema, Set<String> seen) throws ReflectiveOperationException {
        if (schema.getType() == Schema.Type.ARRAY) {
            removeUnusableDefaults(schema.getElementType(), seen);
        } else if (schema.getType() == Schema.Type.MAP) {
            removeUnusableDefaults(schema.getValueType(), seen);
        } else if (schema.isUnion()) {
            for (Schema branch : schema.getTypes()) {
                removeUnusableDefaults(branch, seen);
            }
        } else if (schema.getType() == Schema.Type.RECORD && seen.add(schema.getFullName())) {
            for (Schema.Field field : schema.getFields()) {
                removeUnusableDefaults(field.schema(), seen);
                if (field.hasDefaultValue()) {
                    removeIfUnusable(field);
                }
            }
        }
    }

    private static void removeIfUnusable(Schema.Field field) throws ReflectiveOperationException {
        Field value = Schema.Field.class.getDeclaredField("defaultValue");
        Method encode = Arrays.stream(ResolvingGrammarGenerator.class.getDeclaredMethods())
                .filter(method -> method.getName().equals("encode"))
                .findFirst()
                .orElseThrow();
        value.setAccessible(true);
        encode.setAccessible(true);
        Object encoder = EncoderFactory.get().directBinaryEncoder(OutputStream.nullOutputStream(), null);
        try {
            encode.invoke(null, encoder, field.schema(), value.get(field));
        } catch (InvocationTargetException unusable) {
            value.set(field, null);
        }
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
