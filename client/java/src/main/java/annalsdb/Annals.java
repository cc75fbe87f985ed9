package annalsdb;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.IntToDoubleFunction;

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
    /** A property for {@link #attribute}: indexed for full-text search. */
    public static final Map<String, ?> FULLTEXT = Map.of("db/fulltext", true);
    /** A property of a reference with a {@link #target}: deleting the target fails with {@code ENTITY_REFERENCED}. */
    public static final Map<String, ?> ON_DELETE_REJECT = Map.of("db.ref/onDelete", kw("reject"));
    /** A property of a reference with a {@link #target}: deleting the target deletes the referring entity too. */
    public static final Map<String, ?> ON_DELETE_CASCADE = Map.of("db.ref/onDelete", kw("cascade"));

    static final Duration DEFAULT_TIMEOUT = Duration.ofMinutes(1);

    private Annals() {}

    /** Connects with the profile of {@link Profile#find}. */
    public static Client connect() {
        return connect(Profile.find());
    }

    /** Connects with a timeout of one minute. */
    public static Client connect(Profile profile) {
        return connect(profile, DEFAULT_TIMEOUT);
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

    /** Returns a pulled entity as a record, as {@link Database#pull(String, Object, Class)} fills it. Null stays null. */
    public static <T extends Record> T into(Class<T> type, Map<?, ?> entity) {
        return Mapper.as(entity, type);
    }

    /** Returns a lookup ref. */
    public static Lookup lookup(String attribute, Object value) {
        return new Lookup(attribute, value);
    }

    /**
     * Packs numbers as little-endian float32, for an attribute of type bytes and the query functions {@code cosine},
     * {@code dot} and {@code l2}. Fails with {@code INVALID_ARGUMENT} if there are none, or if one is NaN or infinite.
     */
    public static byte[] vector(float[] values) {
        return pack(values.length, i -> values[i]);
    }

    /** As {@link #vector(float[])}. Each number is rounded to float32, and must not be too large for it. */
    public static byte[] vector(double[] values) {
        return pack(values.length, i -> values[i]);
    }

    /** As {@link #vector(double[])}. */
    public static byte[] vector(List<? extends Number> values) {
        var numbers = values.toArray();
        return pack(numbers.length, i -> {
            if (numbers[i] instanceof Number number) return number.doubleValue();
            throw Failure.invalid("element " + i + " of the vector is not a number");
        });
    }

    /** Unpacks a vector. Fails with {@code INVALID_ARGUMENT} for bytes that {@code vector} cannot have returned. */
    public static float[] floats(byte[] data) {
        if (data.length == 0) throw Failure.invalid("a vector cannot be empty");
        if (data.length % Float.BYTES != 0) {
            throw Failure.invalid("the length of a vector must be a multiple of 4 bytes, but it is " + data.length);
        }
        var buffer = ByteBuffer.wrap(data).order(ByteOrder.LITTLE_ENDIAN);
        var values = new float[data.length / Float.BYTES];
        for (int i = 0; i < values.length; i++) values[i] = finite(buffer.getFloat(), i);
        return values;
    }

    /** Returns a form that declares an attribute of a type such as {@code "string"}, merged with the properties. */
    @SafeVarargs
    public static Map<String, Object> attribute(String name, String type, Map<String, ?>... properties) {
        var form = new HashMap<String, Object>(Map.of(
            "db/ident", kw(name), "db/valueType", kw("db.type/" + type), "db/cardinality", kw("db.cardinality/one")));
        for (var property : properties) form.putAll(property);
        return form;
    }

    /**
     * Returns a property for {@link #attribute}: the reference must point to an entity that has the attribute, or with
     * {@code "db/id"} to any that exists. By default, deleting that entity removes the reference.
     */
    public static Map<String, ?> target(String attribute) {
        return Map.of("db.ref/target", kw(attribute));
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

    private static byte[] pack(int length, IntToDoubleFunction values) {
        if (length == 0) throw Failure.invalid("a vector cannot be empty");
        var buffer = ByteBuffer.allocate(length * Float.BYTES).order(ByteOrder.LITTLE_ENDIAN);
        for (int i = 0; i < length; i++) buffer.putFloat(finite(values.applyAsDouble(i), i));
        return buffer.array();
    }

    private static float finite(double value, int index) {
        if (Float.isFinite((float) value)) return (float) value;
        throw Failure.invalid("element " + index + " of the vector is " + value + ", which is not a finite float32");
    }
}
