package annalsdb;

import java.lang.reflect.Constructor;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.RecordComponent;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.function.Function;
import java.util.function.IntFunction;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Converts results to the caller's types, and records to maps. */
final class Mapper {
    private static final String ID = "db/id";
    private static final String IDENT = "db/ident";
    /** Matches a pattern with a * before its first nested form, or after its last. */
    private static final Pattern WILDCARD = Pattern.compile(
        "^\\s*\\[([^\\[{(]*[\\s,])?\\*[\\s,\\]\\[{(]|[\\s,\\]})]\\*([\\s,][^\\]})]*)?\\]\\s*$");
    private static final Set<Class<?>> VALUES = Set.of(Keyword.class, Symbol.class, Edn.class, Tagged.class);
    private static final Map<Class<?>, Class<?>> BOXES = Map.of(long.class, Long.class, int.class, Integer.class,
        short.class, Short.class, byte.class, Byte.class, double.class, Double.class, float.class, Float.class,
        boolean.class, Boolean.class, char.class, Character.class);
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

    private record Field(String attribute, boolean isWritten, String name, Type type, RecordComponent component) {
        static Field of(RecordComponent component) {
            var attribute = component.getAnnotation(Attribute.class);
            component.getAccessor().setAccessible(true);
            return new Field(attribute == null ? null : attribute.value(), attribute != null && !attribute.readOnly(),
                Scalars.simplify(component.getName()), component.getGenericType(), component);
        }

        boolean resembles(String key) {
            return !isReverse(key) && Scalars.simplify(key).equals(name) && (attribute == null || !key.contains("/"));
        }

        boolean namesEntityId() {
            return attribute == null ? name.equals("dbid") : attribute.equals(ID);
        }

        boolean mayHoldId() {
            var held = type instanceof ParameterizedType optional ? optional.getActualTypeArguments()[0] : type;
            return held != String.class && held != UUID.class;
        }
    }

    private record Shape(Constructor<?> constructor, List<Field> fields) {
        /** Returns the position among the names for each field, or -1. An attribute that a field names fits no other. */
        int[] match(List<String> names) {
            return fields.stream().mapToInt(field -> {
                String own = field.namesEntityId() ? ID : field.attribute();
                if (own != null && names.contains(own)) return names.indexOf(own);
                int[] found = IntStream.range(0, names.size()).filter(i -> !names.get(i).equals(ID)
                    && field.resembles(names.get(i)) && !isClaimed(names.get(i))).toArray();
                if (found.length > 1) {
                    throw Failure.invalid("several of " + names + " match " + field.component() + "; add @Attribute");
                }
                if (found.length == 1) return found[0];
                boolean takesId = field.resembles(ID) && field.mayHoldId() && fields.stream().noneMatch(Field::namesEntityId);
                return takesId ? names.indexOf(ID) : -1;
            }).toArray();
        }

        private boolean isClaimed(String name) {
            return name.contains("/") && fields.stream().anyMatch(field -> name.equals(field.attribute()));
        }

        /** Ignores keys without a field, as a pull of [*] may return any. That does not include reverse references. */
        Object fill(Map<?, ?> entity) {
            var names = entity.keySet().stream().map(Mapper::keyName).toList();
            int[] positions = match(names);
            for (int i = 0; i < names.size(); i++) {
                int at = i;
                if ((isReverse(names.get(at)) || isBare(entity)) && IntStream.of(positions).noneMatch(x -> x == at)) {
                    throw Failure.invalid(constructor.getName() + " has no component for " + names.get(at)
                        + (isBare(entity) ? "; pull a reference with a subpattern" : "; add @Attribute"));
                }
            }
            return create(positions, new ArrayList<Object>(entity.values())::get);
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

    /** Returns the result of a pull as a record. A wildcard finds the id even if the entity does not exist. */
    static <T> Optional<T> pulled(String pattern, Map<?, ?> entity, Class<T> type) {
        boolean isMissing = entity == null || isBare(entity) && WILDCARD.matcher(pattern).find();
        return isMissing ? Optional.empty() : Optional.of(as(entity, type));
    }

    /** Whether an entity has only its id, as a reference without a subpattern does. */
    static boolean isBare(Map<?, ?> entity) {
        return entity.size() == 1 && get(entity, ID) != null;
    }

    /** Returns the annotated components that are set. An id of 0 or "" is unset. */
    static Map<String, Object> toMap(Record record) {
        var fields = SHAPES.get(record.getClass()).fields().stream().filter(Field::isWritten).toList();
        if (fields.isEmpty()) throw Failure.invalid(record.getClass().getName() + " has no component with @Attribute");
        var map = new HashMap<String, Object>();
        try {
            for (var field : fields) map.put(field.attribute(), field.component().getAccessor().invoke(record));
        } catch (ReflectiveOperationException e) {
            throw unchecked(e);
        }
        map.values().removeIf(value -> value == null || value.equals(Optional.empty()));
        map.computeIfPresent(ID, (key, id) -> UNSET_IDS.contains(id) ? null : id);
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
        Class<?> boxed = BOXES.getOrDefault(target, target);
        if (boxed.isInstance(value)) return value;
        if (value instanceof Map<?, ?> entity) return entity(entity, target, boxed);
        if (value != null && Scalars.read(value, boxed) instanceof Object converted) return converted;
        throw Failure.invalid("cannot convert " + (value == null ? "a missing value" : value.getClass().getName())
            + " to " + target.getName() + (target.isEnum() && value instanceof Long ? "; find its :db/ident" : ""));
    }

    /** A reference fills an enum or a keyword with its ident, and an integer with its id. */
    private static Object entity(Map<?, ?> entity, Class<?> target, Class<?> boxed) {
        if (target.isEnum() || target == Keyword.class) {
            if (get(entity, IDENT) instanceof Keyword ident) return convert(ident, target);
            throw Failure.invalid("cannot convert a reference to " + target.getName() + "; pull its :db/ident");
        }
        if (target.isRecord()) return SHAPES.get(target).fill(entity);
        if (boxed == Long.class && isBare(entity)) return get(entity, ID);
        throw Failure.invalid("cannot convert an entity to " + target.getName());
    }

    private static Object get(Map<?, ?> entity, String key) {
        return entity.get(key) instanceof Object value ? value : entity.get(new Keyword(key));
    }

    private static boolean isReverse(String key) {
        return key.startsWith("_", key.indexOf('/') + 1);
    }

    /** The keys of a pull stay keywords if it renames one of them to a string. */
    private static String keyName(Object key) {
        return key instanceof Keyword keyword ? keyword.name() : String.valueOf(key);
    }

    private static RuntimeException unchecked(ReflectiveOperationException e) {
        return e.getCause() instanceof RuntimeException cause ? cause : new IllegalStateException(e);
    }
}
