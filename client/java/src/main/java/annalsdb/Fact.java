package annalsdb;

import java.util.Objects;

/** An entity, an attribute and a value in a scope. Byte arrays are compared by content. */
public record Fact(long e, Keyword a, Object v) {
    @Override
    public boolean equals(Object other) {
        return other instanceof Fact fact && e == fact.e && a.equals(fact.a)
            && Objects.equals(Delta.key(v), Delta.key(fact.v));
    }

    @Override
    public int hashCode() {
        return Objects.hash(e, a, Delta.key(v));
    }
}
