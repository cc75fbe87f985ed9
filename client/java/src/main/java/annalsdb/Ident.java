package annalsdb;

import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Names the keyword of an enum constant, for a keyword attribute or a reference to an enumerated value. Without it, a
 * constant is sent as its name, and is read from the name that matches it without namespace, case and punctuation.
 */
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.FIELD)
public @interface Ident {
    /** The keyword, such as {@code order.status/paid}. */
    String value();
}
