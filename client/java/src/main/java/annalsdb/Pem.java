package annalsdb;

import com.google.protobuf.ByteString;
import java.io.IOException;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.util.regex.Pattern;

/** Reads certificates and keys that are given as a path or as PEM text, and keeps keys out of errors. */
final class Pem {
    private static final String BEGIN = "-----BEGIN ";
    private static final Pattern BLOCK = Pattern.compile("(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \\1-----");
    private static final Pattern LINE_BREAK = Pattern.compile("\\\\+[nrt]?|\\s");
    private static final Pattern KEY = Pattern.compile("-----|annals_[0-9a-f_]{40}");
    /** A JWT, hexadecimal digits, base64 (which has more capitals than a path), or KEY:SECRET. */
    private static final Pattern LIKE_A_KEY =
        Pattern.compile("eyJ|[0-9A-Za-z]{40}|([A-Z][^A-Z]*){8}|:\\d*[^\\d/\\\\:][^:]*$");
    private static final Pattern EXTENSION = Pattern.compile("\\.[A-Za-z]{2,4}$");

    private Pem() {}

    /** Returns the PEM text or the path that a setting holds, or null. */
    static Path of(String value) {
        if (value == null) return null;
        return value.contains(BEGIN) ? new PemText(value) : path(value);
    }

    /** As {@link Path#of}, whose exception would quote the value. */
    static Path path(String value) {
        try {
            return Path.of(value);
        } catch (InvalidPathException e) {
            throw Profile.invalid("the path " + shown(value) + " is invalid: " + e.getReason());
        }
    }

    /** Returns a value that the user gave as an error may show it: unchanged, unless it may be a key. */
    static String shown(Object value) {
        String text = String.valueOf(value);
        boolean mayBeKey =
            KEY.matcher(text).find() || LIKE_A_KEY.matcher(text).find() && !EXTENSION.matcher(text).find();
        return mayBeKey ? "(not shown)" : text;
    }

    /** Describes a failure to read a file, without its path. */
    static String reason(IOException e) {
        String reason = e instanceof FileSystemException failed ? failed.getReason() : e.getMessage();
        return e.getClass().getSimpleName() + (reason == null ? "" : ": " + reason);
    }

    /** Returns the text of a setting, or the current contents of its file. */
    static ByteString read(String setting, Path value) throws IOException {
        if (value instanceof PemText pem) return normalized(setting, pem.text());
        try {
            return ByteString.copyFrom(Files.readAllBytes(value));
        } catch (IOException e) {
            String hint = value.toString().contains(BEGIN) ? "; pass PEM text to Profile.of, not as a Path" : "";
            throw new IOException("cannot read " + setting + " " + shown(value) + ": " + reason(e) + hint);
        }
    }

    /** Drops what surrounds the blocks, and restores the line breaks that a platform has escaped or replaced. */
    private static ByteString normalized(String setting, String text) throws IOException {
        var blocks = BLOCK.matcher(text).results().map(block -> BEGIN + block.group(1) + "-----\n"
            + LINE_BREAK.matcher(block.group(2)).replaceAll("") + "\n-----END " + block.group(1) + "-----\n").toList();
        if (blocks.size() != text.split(BEGIN, -1).length - 1) {
            throw new IOException("a block of " + setting + " is truncated or corrupt");
        }
        return ByteString.copyFromUtf8(String.join("", blocks));
    }
}
