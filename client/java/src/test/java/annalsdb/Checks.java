package annalsdb;

import java.util.Objects;

/** Assertions for the test programs. */
final class Checks {
    private Checks() {}

    static void equal(Object got, Object expected) {
        if (!Objects.equals(expected, got)) throw new AssertionError("got " + got + ", expected " + expected);
    }

    static AnnalsException fails(String code, Runnable call) {
        try {
            call.run();
        } catch (AnnalsException e) {
            equal(e.code(), code);
            return e;
        }
        throw new AssertionError("expected " + code);
    }

    /** Returns a read token without its mark. Two marks of one transaction can differ. */
    static String unmarked(String token) {
        return token.replaceFirst("\\.[0-9a-f]{16}$", "");
    }
}
