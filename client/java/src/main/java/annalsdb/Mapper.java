package annalsdb;

import java.lang.reflect.Constructor;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.math.BigInteger;
import java.time.Instant;
import java.time.LocalDate;
import java.time.ZoneOffset;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Date;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Function;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Converts results to the caller's types, and records to maps. */
final class Mapper {
    private static final Set<Class<?>> VALUES = Set.of(Keyword.class, Symbol.class, Edn.class, Tagged.class);
    private static final Set<Type> COLLECTIONS = Set.of(List.class, Set.class, Collection.class, Iterable.class);
    private static final Set<Object> UNSET_IDS = Set.of(0L, 0, "");
    private static final ClassValue<Shape> SHAPES = new ClassValue<>() {
        @Override
        protected Shape computeValue(Class<?> type) {
            var components = type.getRecordComponents();
            try {
                var constructor = type.getDeclaredConstructor(Stream.of(components).map(RecordComponent::getType)
                    .toArray(Class<?>[]::new));
                constructor.setAccessible(true);
                return new Shape(constructor, Stream.of(components).map(Field::of).toList());
            } catch (NoSuchMethodException e) {
                throw new IllegalStateException("a record has a canonical constructor", e);
            }
        }
    };

    private record Field(String attribute, String name, Type type, RecordComponent component) {
        static Field of(RecordComponent component) {
            var attribute = component.getAnnotation(Attribute.class);
            component.getAccessor().setAccessible(true);
            return new Field(attribute == null ? null : attribute.value(), simplify(component.getName()),
                component.getGenericType(), component);
        }
    }

    private record Shape(Constructor<?> constructor, List<Field> fields) {
        /** Returns the position among the names for each field, or -1. An attribute that a field names fits no other. */
        int[] match(List<String> names) {
            var simple = names.stream().map(name -> isClaimed(name) ? "" : simplify(name)).toList();
            return fields.stream().mapToInt(field -> {
                if (field.attribute() != null && names.contains(field.attribute())) {
                    return names.indexOf(field.attribute());
                }
                int[] found = IntStream.range(0, names.size()).filter(i -> simple.get(i).equals(field.name())
                    && (field.attribute() == null || !names.get(i).contains("/"))).toArray();
                if (found.length > 1) {
                    throw Failure.invalid("several of " + names + " match " + field.component() + "; add @Attribute");
                }
                return found.length == 0 ? -1 : found[0];
            }).toArray();
        }

        private boolean isClaimed(String name) {
            return name.contains("/") && fields.stream().anyMatch(field -> name.equals(field.attribute()));
        }

        Object create(int[] positions, IntFunction<Object> values) {
            var arguments = new Object[positions.length];
            for (int i = 0; i < arguments.length; i++) {
                arguments[i] = convert(positions[i] < 0 ? null : values.apply(positions[i]), fields.get(i).type());
            }
            try {
                return constructor.newInstance(arguments);
            } catch (ReflectiveOperationException e) {
                throw unchecked(e);
            }
        }
    }

    private Mapper() {}

    static <T> Function<Row, T> rows(List<String> names, Class<T> type) {
        if (!type.isRecord() || VALUES.contains(type) || names.size() == 1 && names.get(0).startsWith("(pull")) {
            if (names.size() != 1) throw Failure.invalid("the columns " + names + " do not fit " + type.getName());
            return row -> row.get(0, type);
        }
        var shape = SHAPES.get(type);
        int[] positions = shape.match(names);
        if (IntStream.of(positions).filter(at -> at >= 0).distinct().count() < names.size()) {
            throw Failure.invalid(type.getName() + " lacks a component for one of " + names
                + "; name the columns with :keys");
        }
        return row -> type.cast(shape.create(positions, row::get));
    }

    @SuppressWarnings("unchecked") // Class.cast rejects the boxed value of a primitive type
    static <T> T as(Object value, Class<T> type) {
        return (T) convert(value, type);
    }

    /** Returns the annotated components that are set. An id of 0 or "" is unset. */
    static Map<String, Object> toMap(Record record) {
        var fields =
            SHAPES.get(record.getClass()).fields().stream().filter(field -> field.attribute() != null).toList();
        if (fields.isEmpty()) throw Failure.invalid(record.getClass().getName() + " has no component with @Attribute");
        var map = new HashMap<String, Object>();
        try {
            for (var field : fields) map.put(field.attribute(), field.component().getAccessor().invoke(record));
        } catch (ReflectiveOperationException e) {
            throw unchecked(e);
        }
        map.values().removeIf(value -> value == null || value.equals(Optional.empty()));
        map.computeIfPresent("db/id", (key, id) -> UNSET_IDS.contains(id) ? null : id);
        return map;
    }

    private static Object convert(Object value, Type type) {
        if (type instanceof WildcardType wildcard) return convert(value, wildcard.getUpperBounds()[0]);
        if (type instanceof ParameterizedType generic) {
            if (generic.getRawType() == Optional.class) {
                return Optional.ofNullable(convert(value, generic.getActualTypeArguments()[0]));
            }
            if (value instanceof Collection<?> items && COLLECTIONS.contains(generic.getRawType())) {
                var list = items.stream().map(item -> convert(item, generic.getActualTypeArguments()[0])).toList();
                boolean isSet = generic.getRawType() == Set.class
                    || generic.getRawType() != List.class && value instanceof Set;
                return isSet ? new LinkedHashSet<>(list) : list;
            }
            return convert(value, generic.getRawType());
        }
        if (!(type instanceof Class<?> target) || target.isInstance(value) || value == null && !target.isPrimitive()) {
            return value;
        }
        if (target == long.class && value instanceof Long || target == double.class && value instanceof Double
            || target == boolean.class && value instanceof Boolean || target == float.class
                && value instanceof Float) return value;
        if (value instanceof Long n && (target == int.class || target == Integer.class) && n == n.intValue()) {
            return n.intValue();
        }
        if (value instanceof Long n && target == BigInteger.class) return BigInteger.valueOf(n);
        if (value instanceof Float f && (target == double.class || target == Double.class)) return f.doubleValue();
        if (value instanceof Instant i && target == Date.class) return Date.from(i);
        if (value instanceof Instant i && target == LocalDate.class) return day(i);
        if (value instanceof String name && target.isEnum()) return constant(name, target);
        if (value instanceof Keyword keyword && target.isEnum()) return constant(keyword.name(), target);
        if (value instanceof Map<?, ?> map && target.isRecord()) {
            var shape = SHAPES.get(target);
            return shape.create(shape.match(map.keySet().stream().map(Mapper::keyName).toList()),
                new ArrayList<Object>(map.values())::get);
        }
        throw Failure.invalid("cannot convert " + (value == null ? "a missing value" : value.getClass().getName())
            + " to " + target.getName());
    }

    /** The keys of a pull stay keywords if it renames one of them to a string. */
    private static String keyName(Object key) {
        return key instanceof Keyword keyword ? keyword.name() : String.valueOf(key);
    }

    private static LocalDate day(Instant instant) {
        if (instant.equals(instant.truncatedTo(ChronoUnit.DAYS))) return LocalDate.ofInstant(instant, ZoneOffset.UTC);
        throw Failure.invalid("cannot convert " + instant + " to a LocalDate, because it is not midnight UTC");
    }

    private static Object constant(String name, Class<?> type) {
        for (Object constant : type.getEnumConstants()) {
            if (((Enum<?>) constant).name().equals(name)) return constant;
        }
        throw Failure.invalid(type.getName() + " has no constant " + name);
    }

    /** Removes the namespace, case and punctuation. */
    private static String simplify(String name) {
        var simple = new StringBuilder();
        name.substring(name.indexOf('/') + 1).codePoints().filter(Character::isLetterOrDigit)
            .forEach(simple::appendCodePoint);
        return simple.toString().toLowerCase(Locale.ROOT);
    }

    private static RuntimeException unchecked(ReflectiveOperationException e) {
        return e.getCause() instanceof RuntimeException cause ? cause : new IllegalStateException(e);
    }
}
