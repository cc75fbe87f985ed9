package annalsdb;

/** A name such as {@code color/red}, written without the colon. */
public record Keyword(String name) {
    @Override
    public String toString() {
        return ":" + name;
    }
}
