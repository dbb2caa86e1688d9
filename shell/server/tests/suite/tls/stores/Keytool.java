import java.io.File;
import java.io.FileOutputStream;
import java.nio.charset.StandardCharsets;
import java.security.KeyStore;

/** Runs keytool once for each line of standard input, in one JVM. */
public final class Keytool {
    public static void main(String[] args) throws Exception {
        var keytool = Class.forName("sun.security.tools.keytool.Main").getMethod("main", String[].class);
        for (String line : new String(System.in.readAllBytes(), StandardCharsets.UTF_8).split("\n")) {
            keytool.invoke(null, (Object) line.split(" "));
        }
        // keytool refuses to give a PKCS #12 key its own password; Java's API allows it.
        char[] password = "secret".toCharArray();
        KeyStore store = KeyStore.getInstance(new File("good.p12"), password);
        store.setKeyEntry("good", store.getKey("good", password), "keypass".toCharArray(), store.getCertificateChain("good"));
        try (var out = new FileOutputStream("keypass.p12")) {
            store.store(out, password);
        }
    }
}
