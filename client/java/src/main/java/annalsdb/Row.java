package annalsdb;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;

/** One row of a result. Columns are counted from 0. */
public final class Row {
    private final List<String> names;
    private final Object[][] columns;
    private final int row;

    Row(List<String> names, Object[][] columns, int row) {
        this.names = names;
        this.columns = columns;
        this.row = row;
    }

    /** Returns the value of a column. */
    public Object get(int column) {
        return columns[column][row];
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
        return IntStream.range(0, columns.length).mapToObj(this::get).toList();
    }

    /** Returns the values by the names of {@link Rows#columns}. */
    public Map<String, Object> toMap() {
        var map = new LinkedHashMap<String, Object>();
        for (int i = 0; i < columns.length; i++) map.put(names.get(i), get(i));
        return map;
    }

    @Override
    public String toString() {
        return toMap().toString();
    }
}
