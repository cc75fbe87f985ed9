package annalsdb;

import java.io.IOException;
import java.nio.file.Files;
import java.util.Objects;
import java.util.function.Supplier;

/** An access key or a JWT, which is used instead of a certificate. Its string form does not show the key. */
public final class AccessKey {
    static final String VARIABLE = "ANNALS_ACCESS_KEY";
    private static final String FILE_VARIABLE = VARIABLE + "_FILE";

    private final Supplier<String> source;

    private AccessKey(Supplier<String> source) {
        this.source = source;
    }

    /** Returns a fixed key. Surrounding white space is ignored. */
    public static AccessKey of(String key) {
        return fixed(key, "AccessKey.of");
    }

    /**
     * Returns a key for a token that expires. The supplier is called before every request, possibly concurrently, so it
     * should cache its token. If it throws, the call fails with UNAUTHENTICATED and that cause.
     */
    public static AccessKey from(Supplier<String> current) {
        Objects.requireNonNull(current);
        return new AccessKey(() -> checked(current.get()));
    }

    static boolean isInEnvironment() {
        return System.getenv(VARIABLE) != null || System.getenv(FILE_VARIABLE) != null;
    }

    static AccessKey fromEnvironment() {
        String key = System.getenv(VARIABLE), file = System.getenv(FILE_VARIABLE);
        if (key != null || file == null) return fixed(key, "$" + VARIABLE);
        try {
            return fixed(Files.readString(Pem.path(file)), "$" + FILE_VARIABLE);
        } catch (IOException e) {
            // The path is not shown, because it may be a misplaced key.
            throw new Failure("not-found", "FILE_NOT_FOUND",
                "cannot read $" + FILE_VARIABLE + ": " + e.getClass().getSimpleName(), null).exception();
        }
    }

    static AccessKey fixed(String given, String origin) {
        try {
            String key = checked(given);
            return new AccessKey(() -> key);
        } catch (IllegalArgumentException e) {
            throw new Failure("incorrect", "CONFIG", origin + ": " + e.getMessage(),
                "use a key from 'annals access key create', a JWT or KEY:SECRET, without the word Bearer").exception();
        }
    }

    /** Returns the key for the next attempt. */
    String current() {
        try {
            return source.get();
        } catch (RuntimeException cause) {
            var failure = new Failure("forbidden", "UNAUTHENTICATED", "the access key callback failed: " + cause, null);
            throw (AnnalsException) failure.exception().initCause(cause);
        }
    }

    private static String checked(String given) {
        String key = given == null ? "" : (given.startsWith("\uFEFF") ? given.substring(1) : given).strip();
        if (key.isEmpty()) throw new IllegalArgumentException("the access key is empty");
        if (key.chars().anyMatch(c -> c < '!' || c > '~')) {
            throw new IllegalArgumentException(
                "the access key contains a space or a character that is not printable ASCII");
        }
        if (key.length() > 12 << 10) {
            throw new IllegalArgumentException("the access key exceeds the maximum size of 12288 bytes");
        }
        return key;
    }
}
