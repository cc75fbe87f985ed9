package annalsdb;

/** Assertions for the test programs. */
final class Checks {
    private Checks() {}

    static void equal(Object got, Object expected) {
        if (!expected.equals(got)) throw new AssertionError("got " + got + ", expected " + expected);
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
}
