package annalsdb;

import java.util.Arrays;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** One row of a result. Columns are counted from 0. Rows with the same values are equal. */
public final class Row {
    private final List<String> names;
    private final Object[] values;

    /** Copies the values, so that a row of a subscription does not keep its whole chunk in memory. */
    Row(List<String> names, Object[][] columns, int row) {
        this.names = names;
        values = new Object[columns.length];
        for (int i = 0; i < values.length; i++) values[i] = columns[i][row];
    }

    /** Returns the value of a column. */
    public Object get(int column) {
        return values[column];
    }

    /** Returns the value of a column as a type. The conversion fails rather than lose information. */
    public <T> T get(int column, Class<T> type) {
        return Mapper.as(get(column), type);
    }

    /** Returns a string. */
    public String string(int column) {
        return get(column, String.class);
    }

    /** Returns a long or an entity id. */
    public long longValue(int column) {
        return get(column, long.class);
    }

    /** Returns the values in order. */
    public List<Object> toList() {
        return Collections.unmodifiableList(Arrays.asList(values));
    }

    /** Returns the values by the names of {@link Rows#columns}. */
    public Map<String, Object> toMap() {
        var map = new LinkedHashMap<String, Object>();
        for (int i = 0; i < values.length; i++) map.put(names.get(i), get(i));
        return map;
    }

    /** Returns the row as a record or as its only value, as {@link Rows#as} does. */
    public <T> T as(Class<T> type) {
        return Mapper.rows(names, type).apply(this);
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Row row && Delta.key(toList()).equals(Delta.key(row.toList()));
    }

    @Override
    public int hashCode() {
        return Delta.key(toList()).hashCode();
    }

    @Override
    public String toString() {
        return toMap().toString();
    }
}
