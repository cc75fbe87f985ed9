package annalsdb;

import annalsdb.internal.EntityRef;
import annalsdb.internal.TaggedValue;
import annalsdb.internal.TransactionData;
import annalsdb.internal.Value;
import annalsdb.internal.ValueList;
import annalsdb.internal.ValueMap;
import com.google.protobuf.ByteString;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.nio.ByteBuffer;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.stream.Stream;

/** Converts Java values for requests. */
final class Encoder {
    /** How deeply the contract nests values. It also stops cyclic ones. */
    private static final int MAX_DEPTH = 32;
    /** A transaction that is repeated under its id must have the same bytes, so maps and sets are sorted. */
    private static final Comparator<Value> ORDER =
        Comparator.comparing(Value::toByteString, ByteString.unsignedLexicographicalComparator());

    private Encoder() {}

    static Value value(Object value, int depth) {
        if (depth > MAX_DEPTH) throw Failure.invalid("a value is nested more than " + MAX_DEPTH + " levels deep");
        var out = Value.newBuilder();
        return switch (value) {
            case null -> out.setNilValue(true).build();
            case String v -> out.setStringValue(text(v)).build();
            case Keyword v -> out.setKeywordValue(text(v.name())).build();
            case Symbol v -> out.setSymbolValue(text(v.name())).build();
            case Boolean v -> out.setBooleanValue(v).build();
            case Long _, Integer _, Short _, Byte _ -> out.setLongValue(((Number) value).longValue()).build();
            case Double v -> out.setDoubleValue(v).build();
            case Float v -> out.setFloatValue(v).build();
            case BigInteger v -> out.setBigintValue(v.toString()).build();
            case BigDecimal v -> out.setBigdecValue(v.toString()).build();
            case Instant v -> out.setInstantValue(v.toEpochMilli()).build();
            case OffsetDateTime v -> value(v.toInstant(), depth);
            case ZonedDateTime v -> value(v.toInstant(), depth);
            case LocalDate v -> value(v.atStartOfDay(ZoneOffset.UTC), depth);
            case Date v -> value(temporal(v), depth);
            case Optional<?> v -> value(v.orElse(null), depth);
            case Row v -> value(v.toList(), depth);
            case Datom v -> value(Arrays.asList(v.e(), v.a(), v.v(), v.tx(), v.added()), depth);
            case UUID v -> out.setUuidValue(bytes(v)).build();
            case URI v -> out.setUriValue(v.toString()).build();
            case byte[] v -> out.setBytesValue(ByteString.copyFrom(v)).build();
            case Character v -> out.setCharValue(v).build();
            case Edn v -> out.setEdnValue(text(v.text())).build();
            case Tagged v ->
                out.setTaggedValue(TaggedValue.newBuilder().setTag(v.tag()).setValue(value(v.value(), depth + 1))).build();
            case Lookup v -> value(Arrays.asList(new Keyword(v.attribute()), v.value()), depth);
            case Set<?> v -> out.setSetValue(list(values(v, depth).sorted(ORDER))).build();
            case Collection<?> v -> out.setVectorValue(list(values(v, depth))).build();
            case Map<?, ?> v -> out.setMapValue(map(v, depth)).build();
            case Record v -> out.setMapValue(map(Mapper.toMap(v), depth)).build();
            default -> value(Optional.ofNullable(Scalars.sent(value)).orElseThrow(() -> unsupported(value)), depth);
        };
    }

    static TransactionData transaction(List<?> forms) {
        var data = TransactionData.newBuilder();
        if (forms.size() == 1 && forms.get(0) instanceof Edn edn) return data.setEdn(text(edn.text())).build();
        return data.setForms(list(values(forms, -1))).build();
    }

    /** Returns the id of a pulled entity or reference, and any other value unchanged. */
    static Object id(Object entity) {
        if (!(entity instanceof Map<?, ?> map)) return entity;
        return map.get("db/id") instanceof Long id ? id : entity;
    }

    static EntityRef entity(Object entity) {
        var value = value(id(entity), 0);
        var pair = value.getVectorValue().getValuesList();
        var ref = EntityRef.newBuilder();
        if (value.hasLongValue() && value.getLongValue() >= 0) ref.setId(value.getLongValue());
        else if (value.hasKeywordValue()) ref.setIdent(value.getKeywordValue());
        else if (value.hasEdnValue()) ref.setEdn(value.getEdnValue());
        else if (value.getStringValue().matches("[0-9]{1,19}")) ref.setId(Long.parseUnsignedLong(value.getStringValue()));
        else if (pair.size() == 2 && pair.get(0).hasKeywordValue()) {
            ref.getLookupBuilder().setAttribute(pair.get(0).getKeywordValue()).setValue(pair.get(1));
        } else {
            throw new Failure("incorrect", "NOT_AN_ENTITY", entity + " does not identify an entity",
                "pass an id, a Keyword or a Lookup").exception();
        }
        return ref.build();
    }

    static ByteString bytes(UUID id) {
        return ByteString.copyFrom(ByteBuffer.allocate(16).putLong(id.getMostSignificantBits())
            .putLong(id.getLeastSignificantBits()).array());
    }

    /** Rejects text that UTF-8 encoding would silently change. */
    static String text(String text) {
        if (text.codePoints().anyMatch(c -> c >= Character.MIN_SURROGATE && c <= Character.MAX_SURROGATE)) {
            throw Failure.invalid("a string contains an unpaired surrogate");
        }
        return text;
    }

    /** A java.sql.Date is a day in the default time zone. It is matched by name, so that its module is optional. */
    private static Object temporal(Date date) {
        return date.getClass().getName().equals("java.sql.Date") ? LocalDate.parse(date.toString())
            : Instant.ofEpochMilli(date.getTime());
    }

    private static AnnalsException unsupported(Object value) {
        String hint = value instanceof LocalDateTime ? "specify its time zone with atZone or atOffset"
            : value instanceof float[] || value instanceof double[] ? "pass a List, or Annals.vector(values) for a vector"
            : value.getClass().isArray() ? "pass a List"
            : value.getClass().getName().startsWith("java.") ? "convert it to a string, a number or an Instant"
            : "pass a Map, or a record with @Attribute";
        String message = "cannot send a value of type " + value.getClass().getTypeName();
        return new Failure("incorrect", "INVALID_ARGUMENT", message, hint).exception();
    }

    private static Stream<Value> values(Collection<?> items, int depth) {
        return items.stream().map(item -> value(item, depth + 1));
    }

    private static ValueList.Builder list(Stream<Value> values) {
        return ValueList.newBuilder().addAllValues(values.toList());
    }

    private static ValueMap.Builder map(Map<?, ?> map, int depth) {
        var out = ValueMap.newBuilder();
        boolean named = !(map instanceof Decoder.LiteralMap);
        map.entrySet().stream()
            .map(e -> Map.entry(
                value(named && e.getKey() instanceof String name ? new Keyword(name) : e.getKey(), depth + 1),
                value(e.getValue(), depth + 1)))
            .sorted(Map.Entry.comparingByKey(ORDER))
            .forEachOrdered(e -> out.addKeys(e.getKey()).addValues(e.getValue()));
        return out;
    }
}
