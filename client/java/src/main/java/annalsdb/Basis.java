package annalsdb;

import com.google.protobuf.ByteString;
import java.math.BigInteger;
import java.util.HexFormat;
import java.util.Optional;
import java.util.regex.Pattern;

/** A t of one incarnation of a database. Its text form is a read token. */
record Basis(ByteString incarnation, long t) {
    private static final Pattern TOKEN = Pattern.compile("([0-9a-f]{32})\\.([0-9]{1,19})");

    /** The error does not quote the token, which is untrusted. */
    static Basis parse(String token) {
        return tryParse(token).orElseThrow(() -> new Failure("incorrect", "INVALID_ARGUMENT",
            "the read token is malformed", "pass the result of Report.readToken() or Database.readToken()").exception());
    }

    static Optional<Basis> tryParse(String token) {
        var parts = TOKEN.matcher(token);
        if (!parts.matches() || new BigInteger(parts.group(2)).bitLength() >= Long.SIZE) return Optional.empty();
        var incarnation = ByteString.copyFrom(HexFormat.of().parseHex(parts.group(1)));
        return Optional.of(new Basis(incarnation, Long.parseLong(parts.group(2))));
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
        return HexFormat.of().formatHex(incarnation.toByteArray()) + "." + t;
    }
}
