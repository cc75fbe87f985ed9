package annalsdb;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalTime;
import java.time.MonthDay;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.time.temporal.ChronoUnit;
import java.util.Currency;
import java.util.Date;
import java.util.IllformedLocaleException;
import java.util.LinkedHashMap;
import java.util.Locale;
import java.util.Map;
import java.util.TimeZone;
import java.util.function.Function;

/** Converts single values to and from the Java types that Annals has no type for. */
final class Scalars {
    /** The types that are stored as strings, and their parsers. */
    private static final Map<Class<?>, Function<String, Object>> PARSERS = Map.ofEntries(
        Map.entry(ZoneId.class, ZoneId::of), Map.entry(ZoneOffset.class, ZoneOffset::of),
        Map.entry(TimeZone.class, id -> TimeZone.getTimeZone(ZoneId.of(id))),
        Map.entry(Currency.class, Currency::getInstance),
        Map.entry(Locale.class, tag -> new Locale.Builder().setLanguageTag(tag).build()),
        Map.entry(Year.class, Year::parse), Map.entry(YearMonth.class, YearMonth::parse),
        Map.entry(MonthDay.class, MonthDay::parse), Map.entry(LocalTime.class, LocalTime::parse),
        Map.entry(OffsetTime.class, OffsetTime::parse), Map.entry(Duration.class, Duration::parse),
        Map.entry(Period.class, Period::parse));

    /** The constants of an enum, each with its {@link Ident}, or else its name. */
    private static final ClassValue<Map<Object, Object>> CONSTANTS = new ClassValue<>() {
        @Override
        protected Map<Object, Object> computeValue(Class<?> type) {
            var sent = new LinkedHashMap<Object, Object>();
            try {
                for (Object constant : type.getEnumConstants()) {
                    String name = ((Enum<?>) constant).name();
                    var ident = type.getField(name).getAnnotation(Ident.class);
                    sent.put(constant, ident == null ? name : new Keyword(ident.value()));
                }
            } catch (NoSuchFieldException e) {
                throw new IllegalStateException("an enum has a field for each constant", e);
            }
            return sent;
        }
    };

    private Scalars() {}

    /** Returns the string or keyword that stands for a value, or null if there is none. */
    static Object sent(Object value) {
        return switch (value) {
            case Enum<?> constant -> CONSTANTS.get(constant.getDeclaringClass()).get(constant);
            case Locale locale -> locale.toLanguageTag();
            case TimeZone zone -> zone.toZoneId().getId();
            case ZoneId zone -> zone.getId();
            default -> PARSERS.containsKey(value.getClass()) ? value.toString() : null;
        };
    }

    /** Returns a value as another type, which is not primitive, or null if that would lose information. */
    static Object read(Object value, Class<?> target) {
        try {
            return switch (value) {
                case Long n -> integer(n, target);
                case BigInteger n when target == BigDecimal.class -> new BigDecimal(n);
                case BigInteger n when n.bitLength() < Long.SIZE -> integer(n.longValue(), target);
                case Float f when target == Double.class -> f.doubleValue();
                case Instant instant -> time(instant, target);
                case Keyword keyword when target.isEnum() -> constant(keyword.name(), target);
                case String name when target.isEnum() -> constant(name, target);
                case Keyword keyword when PARSERS.containsKey(target) -> PARSERS.get(target).apply(keyword.name());
                case String text when PARSERS.containsKey(target) -> PARSERS.get(target).apply(text);
                default -> null;
            };
        } catch (DateTimeException | IllegalArgumentException | IllformedLocaleException e) {
            throw Failure.invalid("cannot convert " + value + " to " + target.getName());
        }
    }

    /** Removes the namespace, case and punctuation. */
    static String simplify(String name) {
        var simple = new StringBuilder();
        name.substring(name.indexOf('/') + 1).codePoints().filter(Character::isLetterOrDigit)
            .forEach(simple::appendCodePoint);
        return simple.toString().toLowerCase(Locale.ROOT);
    }

    private static Object integer(Long n, Class<?> target) {
        if (target == Long.class) return n;
        if (target == Integer.class && n == n.intValue()) return n.intValue();
        if (target == Short.class && n == n.shortValue()) return n.shortValue();
        if (target == Byte.class && n == n.byteValue()) return n.byteValue();
        if (target == Year.class && n == n.intValue()) return Year.of(n.intValue());
        if (target == BigInteger.class) return BigInteger.valueOf(n);
        return target == BigDecimal.class ? BigDecimal.valueOf(n) : null;
    }

    private static Object time(Instant instant, Class<?> target) {
        var utc = instant.atZone(ZoneOffset.UTC);
        if (target == Date.class) return Date.from(instant);
        if (target == ZonedDateTime.class) return utc;
        if (target == OffsetDateTime.class) return utc.toOffsetDateTime();
        if (target != LocalDate.class && target != YearMonth.class) return null;
        if (!instant.equals(instant.truncatedTo(ChronoUnit.DAYS))) {
            throw Failure.invalid("cannot convert " + instant + " to a " + target.getSimpleName()
                + ", because it is not midnight UTC");
        }
        if (target == LocalDate.class) return utc.toLocalDate();
        return utc.getDayOfMonth() == 1 ? YearMonth.from(utc) : null;
    }

    private static Object constant(String name, Class<?> type) {
        var constants = CONSTANTS.get(type).entrySet();
        for (var each : constants) {
            if (name.equals(each.getValue() instanceof Keyword ident ? ident.name() : each.getValue())) return each.getKey();
        }
        var similar = constants.stream()
            .filter(each -> each.getValue() instanceof String own && simplify(own).equals(simplify(name))).toList();
        if (similar.size() == 1) return similar.getFirst().getKey();
        throw Failure.invalid(type.getName() + " has no constant " + name);
    }
}
