package annalsdb;

import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Names the attribute of a record component. Without it, a component is not written, and is read from the name that
 * matches it without namespace, case and punctuation: {@code ?unit-price} and {@code :item/unit-price} both match
 * {@code unitPrice}. A reverse reference matches no name. {@code :db/id} matches {@code dbId}, or else {@code id} unless
 * another attribute does.
 */
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.RECORD_COMPONENT)
public @interface Attribute {
    /** The attribute, such as {@code item/code}. */
    String value();

    /** Whether a transaction omits the component, as suits a composite or a reverse reference. */
    boolean readOnly() default false;
}
