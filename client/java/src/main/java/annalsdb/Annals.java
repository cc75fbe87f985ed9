package annalsdb;

import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** Connects to a cluster, and builds the forms of transactions. */
public final class Annals {
    /** The tempid of the transaction being committed. */
    public static final String CURRENT_TX = "annals.tx";
    /** A property for {@link #attribute}: several values per entity. */
    public static final Map<String, ?> MANY = Map.of("db/cardinality", kw("db.cardinality/many"));
    /** A property for {@link #attribute}: the value identifies its entity, and writing it again updates that entity. */
    public static final Map<String, ?> UNIQUE_IDENTITY = Map.of("db/unique", kw("db.unique/identity"));
    /** A property for {@link #attribute}: a second entity with the value is rejected. */
    public static final Map<String, ?> UNIQUE_VALUE = Map.of("db/unique", kw("db.unique/value"));
    /** A property for {@link #attribute}: indexed by value. */
    public static final Map<String, ?> INDEXED = Map.of("db/index", true);

    private Annals() {}

    /** Connects with the profile of {@link Profile#find}. */
    public static Client connect() {
        return connect(Profile.find());
    }

    /** Connects with a timeout of one minute. */
    public static Client connect(Profile profile) {
        return connect(profile, Duration.ofMinutes(1));
    }

    /**
     * Returns a client, which opens connections on first use. The timeout limits how long a call waits for its
     * response or for its next rows, including retries. Time spent in the caller's loop does not count.
     */
    public static Client connect(Profile profile, Duration timeout) {
        return new Client(new Pool(profile, profile.accessKey()), timeout);
    }

    /** As {@link #connect(Profile, Duration)}, with an access key instead of the credential of the profile. */
    public static Client connect(Profile profile, Duration timeout, AccessKey accessKey) {
        return new Client(new Pool(profile, Objects.requireNonNull(accessKey)), timeout);
    }

    /** Returns a keyword. */
    public static Keyword kw(String name) {
        return new Keyword(name);
    }

    /** Returns a lookup ref. */
    public static Lookup lookup(String attribute, Object value) {
        return new Lookup(attribute, value);
    }

    /** Returns a form that declares an attribute of a type such as {@code "string"}, merged with the properties. */
    @SafeVarargs
    public static Map<String, Object> attribute(String name, String type, Map<String, ?>... properties) {
        var form = new HashMap<String, Object>(Map.of(
            "db/ident", kw(name), "db/valueType", kw("db.type/" + type), "db/cardinality", kw("db.cardinality/one")));
        for (var property : properties) form.putAll(property);
        return form;
    }

    /** Returns a form that asserts a value. The entity is an id, a keyword, a lookup ref or a tempid string. */
    public static List<Object> add(Object entity, String attribute, Object value) {
        return Arrays.asList(kw("db/add"), Encoder.id(entity), kw(attribute), value);
    }

    /**
     * Returns a form that updates an existing entity, or fails the transaction with {@code ENTITY_NOT_FOUND}. Null or
     * {@code Optional.empty()} retracts an attribute, and a collection replaces the values of a cardinality-many one.
     */
    public static List<Object> patch(Object entity, Map<?, ?> changes) {
        return Arrays.asList(kw("db/patch"), Encoder.id(entity), changes);
    }

    /** Returns a form that retracts a value. */
    public static List<Object> retract(Object entity, String attribute, Object value) {
        return Arrays.asList(kw("db/retract"), Encoder.id(entity), kw(attribute), value);
    }

    /** Returns a form that retracts an entity, its components and all references to them. */
    public static List<Object> retractEntity(Object entity) {
        return Arrays.asList(kw("db/retractEntity"), Encoder.id(entity));
    }

    /** Returns a form that replaces a value, or fails the transaction if the current value is not {@code old}. */
    public static List<Object> compareAndSwap(Object entity, String attribute, Object old, Object value) {
        return Arrays.asList(kw("db/cas"), Encoder.id(entity), kw(attribute), old, value);
    }
}
