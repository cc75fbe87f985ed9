package annalsdb;

import annalsdb.internal.Position;
import annalsdb.internal.TransactionReport;
import com.google.protobuf.ByteString;
import java.math.BigInteger;
import java.util.HexFormat;
import java.util.Optional;
import java.util.regex.Pattern;

/**
 * A state of a database and its history. Its text is a read token or a position; see docs/design/failures.md#positions.
 * The mark distinguishes the transactions that have had this t, and is 0 if it is unknown.
 */
record Basis(ByteString incarnation, long t, long mark) {
    private static final Pattern TOKEN = Pattern.compile("([0-9a-f]{32})\\.([0-9]{1,19})(?:\\.([0-9a-f]{16}))?");

    /** The error does not quote the text, which is untrusted. */
    static Basis parse(String text, String what) {
        return tryParse(text).orElseThrow(() -> new Failure("incorrect", "INVALID_ARGUMENT",
            "the " + what + " is malformed",
            "pass the readToken() of a report or a database, or the position() of a transaction").exception());
    }

    static Optional<Basis> tryParse(String token) {
        var parts = TOKEN.matcher(token);
        if (!parts.matches() || new BigInteger(parts.group(2)).bitLength() >= Long.SIZE) return Optional.empty();
        var incarnation = ByteString.copyFrom(HexFormat.of().parseHex(parts.group(1)));
        long mark = parts.group(3) == null ? 0 : HexFormat.fromHexDigitsToLong(parts.group(3));
        return Optional.of(new Basis(incarnation, Long.parseLong(parts.group(2)), mark));
    }

    static Basis of(TransactionReport report) {
        return new Basis(report.getIncarnation(), report.getT(), report.getMark());
    }

    /** Returns whether {@link #max} includes both. Null is no constraint. */
    static boolean comparable(Basis a, Basis b) {
        return a == null || b == null || a.incarnation.equals(b.incarnation);
    }

    /** Returns the later one, or the second if their incarnations differ. */
    static Basis max(Basis a, Basis b) {
        return b == null || a != null && comparable(a, b) && a.t > b.t ? a : b;
    }

    String token() {
        var hex = HexFormat.of();
        return hex.formatHex(incarnation.toByteArray()) + "." + t + (mark == 0 ? "" : "." + hex.toHexDigits(mark));
    }

    Position position() {
        return Position.newBuilder().setIncarnation(incarnation).setT(t).setMark(mark).build();
    }
}
