package annalsdb;

import java.nio.ByteBuffer;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;

/**
 * The net difference between two bags. An addition cancels a removal of an equal item, so any number of changes takes
 * no more memory than the two bags.
 */
final class Delta<T> {
    private final Map<Object, Counted<T>> counts = new LinkedHashMap<>();

    private record Counted<T>(T item, int count) {}

    /** Returns a stand-in for a value whose equality compares byte arrays by content, at any depth. */
    static Object key(Object value) {
        if (value instanceof byte[] bytes) return ByteBuffer.wrap(bytes);
        if (value instanceof List<?> list) return list.stream().map(Delta::key).toList();
        if (value instanceof Set<?> set) return set.stream().map(Delta::key).collect(Collectors.toSet());
        if (value instanceof Tagged tagged) return new Tagged(tagged.tag(), key(tagged.value()));
        if (!(value instanceof Map<?, ?> map)) return value;
        var keys = new HashMap<Object, Object>();
        map.forEach((key, item) -> keys.put(key(key), key(item)));
        return keys;
    }

    void add(T item) {
        count(item, 1);
    }

    void remove(T item) {
        count(item, -1);
    }

    boolean isEmpty() {
        return counts.isEmpty();
    }

    List<T> added() {
        return items(1);
    }

    List<T> removed() {
        return items(-1);
    }

    private void count(T item, int change) {
        counts.merge(key(item), new Counted<>(item, change),
            (old, _) -> old.count() + change == 0 ? null : new Counted<>(item, old.count() + change));
    }

    private List<T> items(int sign) {
        return counts.values().stream().filter(counted -> counted.count() * sign > 0)
            .flatMap(counted -> Collections.nCopies(counted.count() * sign, counted.item()).stream()).toList();
    }
}
