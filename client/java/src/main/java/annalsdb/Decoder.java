package annalsdb;

import annalsdb.internal.Chunk;
import annalsdb.internal.Column;
import annalsdb.internal.RecordColumn;
import annalsdb.internal.ResultHeader;
import annalsdb.internal.TextColumn;
import annalsdb.internal.TextKind;
import annalsdb.internal.TransactionReport;
import annalsdb.internal.Value;
import annalsdb.internal.ValueList;
import annalsdb.internal.ValueMap;
import com.google.protobuf.ByteString;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.Arrays;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Converts responses to Java values. */
final class Decoder {
    /** The latest row format that this class can read. */
    static final int ROW_FORMAT = 3;

    /** A map whose string keys are not keywords, and stay strings when it is sent back. */
    static final class LiteralMap extends LinkedHashMap<Object, Object> {
        private static final long serialVersionUID = 1;
    }

    private Decoder() {}

    static Object[][] chunk(Chunk chunk) {
        return chunk.getColumnsList().stream().map(Decoder::column).toArray(Object[][]::new);
    }

    /** Returns the names that {@link Rows#columns} describes. */
    static List<String> names(ResultHeader header) {
        if (header.getReturnKeys().getNamesCount() > 0) return List.copyOf(header.getReturnKeys().getNamesList());
        return header.getColumnsList().stream().map(c -> c.getName().substring(c.getName().startsWith("?") ? 1 : 0))
            .toList();
    }

    /** Decodes the report of a preview or a speculation. */
    static Report report(TransactionReport wire) {
        return report(wire, null);
    }

    /** Decodes the report of a commit, which has a read token. */
    static Report committed(TransactionReport wire) {
        return report(wire, Basis.of(wire));
    }

    private static Report report(TransactionReport report, Basis basis) {
        var tempIds = new HashMap<String, Long>();
        report.getTempidsList().forEach(tempid -> tempIds.put(tempid.getName(), tempid.getEntity()));
        var c = chunk(report.getDatoms());
        var datoms = IntStream.range(0, report.getDatoms().getRowCount())
            .mapToObj(i -> new Datom((Long) c[0][i], (Keyword) c[1][i], c[2][i], (Long) c[3][i], (Boolean) c[4][i]))
                .toList();
        return new Report(report.getT(), report.getTx(), Instant.ofEpochMilli(report.getInstantMs()),
            Map.copyOf(tempIds), new AnnotatedDatoms(datoms, basis));
    }

    /** Returns a pulled map, or null if nothing was found. */
    static Map<Object, Object> entity(Value value) {
        return pulled(value(value));
    }

    /** As {@link #entity}, for a value that is already decoded. */
    static Map<Object, Object> pulled(Object value) {
        if (!(value instanceof Map<?, ?> map)) return null;
        var entity = new LinkedHashMap<Object, Object>();
        map.forEach((key, item) -> entity.put(key instanceof Keyword keyword ? keyword.name() : key, item));
        return entity;
    }

    static UUID uuid(ByteString bytes) {
        var buffer = bytes.asReadOnlyByteBuffer();
        return new UUID(buffer.getLong(), buffer.getLong());
    }

    private static Object[] column(Column c) {
        return switch (c.getKindCase()) {
            case REFS -> fill(c.getRefs().getIdsCount(), c.getRefs()::getIds);
            case LONGS -> fill(c.getLongs().getValuesCount(), c.getLongs()::getValues);
            case INSTANTS ->
                fill(c.getInstants().getMillisCount(), i -> Instant.ofEpochMilli(c.getInstants().getMillis(i)));
            case DOUBLES -> c.getDoubles().getValuesList().toArray();
            case FLOATS -> c.getFloats().getValuesList().toArray();
            case BOOLS -> c.getBools().getValuesList().toArray();
            case UUIDS -> fill(c.getUuids().size() / 16, i -> uuid(c.getUuids().substring(16 * i, 16 * i + 16)));
            case TEXTS -> texts(c.getTexts());
            case DICTIONARY -> {
                var entries = texts(c.getDictionary().getEntries());
                yield fill(c.getDictionary().getCodesCount(), i -> {
                    Object entry = entries[c.getDictionary().getCodes(i)];
                    return entry instanceof byte[] mutable ? mutable.clone() : entry;
                });
            }
            case VALUES -> list(c.getValues()).toArray();
            case RECORDS -> records(c.getRecords());
            default -> throw unknown();
        };
    }

    private static Object[] texts(TextColumn column) {
        byte[] data = column.getData().toByteArray();
        var out = new Object[column.getLengthsCount()];
        for (int i = 0, start = 0; i < out.length; start += column.getLengths(i++)) {
            out[i] = column.getKind() == TextKind.TEXT_KIND_BYTES
                ? Arrays.copyOfRange(data, start, start + column.getLengths(i))
                : text(column.getKind(), new String(data, start, column.getLengths(i), StandardCharsets.UTF_8));
        }
        return out;
    }

    private static Object text(TextKind kind, String text) {
        return switch (kind) {
            case TEXT_KIND_STRING -> text;
            case TEXT_KIND_KEYWORD -> new Keyword(text);
            case TEXT_KIND_SYMBOL -> new Symbol(text);
            case TEXT_KIND_URI -> uri(text);
            case TEXT_KIND_BIGINT -> new BigInteger(text);
            case TEXT_KIND_BIGDEC -> new BigDecimal(text);
            default -> throw unknown();
        };
    }

    private static Object[] records(RecordColumn column) {
        List<Map<String, Object>> maps = Stream.<Map<String,
            Object>>generate(LinkedHashMap::new).limit(column.getRowCount()).toList();
        for (var field : column.getFieldsList()) {
            var values = column(field.getValues());
            for (int row = 0, next = 0; row < maps.size(); row++) {
                if (field.getPresentCount() == 0 || field.getPresent(row)) {
                    maps.get(row).put(field.getKey(), values[next++]);
                }
            }
        }
        return fill(maps.size(), row -> maps.get(row).isEmpty() ? null : maps.get(row));
    }

    private static Object value(Value v) {
        return switch (v.getKindCase()) {
            case NIL_VALUE -> null;
            case STRING_VALUE -> v.getStringValue();
            case KEYWORD_VALUE -> new Keyword(v.getKeywordValue());
            case SYMBOL_VALUE -> new Symbol(v.getSymbolValue());
            case BOOLEAN_VALUE -> v.getBooleanValue();
            case LONG_VALUE -> v.getLongValue();
            case REF_VALUE -> v.getRefValue();
            case BIGINT_VALUE -> new BigInteger(v.getBigintValue());
            case DOUBLE_VALUE -> v.getDoubleValue();
            case FLOAT_VALUE -> v.getFloatValue();
            case BIGDEC_VALUE -> new BigDecimal(v.getBigdecValue());
            case INSTANT_VALUE -> Instant.ofEpochMilli(v.getInstantValue());
            case UUID_VALUE -> uuid(v.getUuidValue());
            case URI_VALUE -> uri(v.getUriValue());
            case BYTES_VALUE -> v.getBytesValue().toByteArray();
            case CHAR_VALUE -> Character.toString(v.getCharValue());
            case TUPLE_VALUE -> list(v.getTupleValue());
            case LIST_VALUE -> list(v.getListValue());
            case VECTOR_VALUE -> list(v.getVectorValue());
            case SET_VALUE -> new LinkedHashSet<>(list(v.getSetValue()));
            case MAP_VALUE -> map(v.getMapValue());
            case TAGGED_VALUE -> new Tagged(v.getTaggedValue().getTag(), value(v.getTaggedValue().getValue()));
            case EDN_VALUE -> new Edn(v.getEdnValue());
            default -> throw unknown();
        };
    }

    private static List<Object> list(ValueList list) {
        return list.getValuesList().stream().map(Decoder::value).toList();
    }

    private static Map<Object, Object> map(ValueMap wire) {
        boolean named = wire.getKeysList().stream().allMatch(Value::hasKeywordValue);
        Map<Object, Object> map = named ? new LinkedHashMap<>() : new LiteralMap();
        for (int i = 0; i < wire.getKeysCount(); i++) {
            map.put(named ? wire.getKeys(i).getKeywordValue() : value(wire.getKeys(i)), value(wire.getValues(i)));
        }
        return map;
    }

    private static Object uri(String text) {
        try {
            return new URI(text);
        } catch (URISyntaxException e) {
            return text;
        }
    }

    private static Object[] fill(int size, IntFunction<Object> element) {
        var out = new Object[size];
        Arrays.setAll(out, element);
        return out;
    }

    private static AnnalsException unknown() {
        return new Failure("unsupported", "UNSUPPORTED", "the response has a value of an unknown type",
            "upgrade the client library").exception();
    }
}
