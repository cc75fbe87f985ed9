package annalsdb;

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.function.Function;

/** The operation fill of the conformance suite, and its types. */
final class ModelRunner {
    enum Plan { PAID }

    enum Status { @Ident("order.status/paid-out") DONE }

    record User(String name, List<User> follows, @Attribute("user/_follows") List<User> followers, Plan plan) {}

    record Fan(String name, List<Fan> follows) {}

    record Order(Long id, Status status, Long user) {}

    record Ids(long dbId, Long id) {}

    private ModelRunner() {}

    static Object fill(Database db, Map<?, ?> q) {
        return Runner.json(switch ((String) q.get("model")) {
            case "user" -> fill(db, q, User.class, it -> Arrays.asList(it.name(), names(it.follows(), User::name),
                names(it.followers(), User::name), it.plan() == Plan.PAID ? "plan/paid" : null));
            case "fan" -> fill(db, q, Fan.class, it -> List.of(it.name(), names(it.follows(), Fan::name)));
            case "order" -> fill(db, q, Order.class,
                it -> Arrays.asList(it.id(), it.status() == Status.DONE ? "order.status/paid-out" : null, it.user()));
            default -> fill(db, q, Ids.class, it -> Arrays.asList(it.dbId(), it.id()));
        });
    }

    private static <T extends Record> Object fill(Database db, Map<?, ?> q, Class<T> type, Function<T, Object> shown) {
        try {
            T found = q.get("query") instanceof String query ? db.query(query).as(type).toList().getFirst()
                : db.pull((String) q.get("pattern"), Runner.value(q.get("entity")), type).orElse(null);
            return found == null ? null : shown.apply(found);
        } catch (IncorrectException e) {
            if (e.code().equals("INVALID_ARGUMENT")) return "mismatch";
            throw e;
        }
    }

    private static <T> List<String> names(List<T> users, Function<T, String> name) {
        return users == null ? List.of() : users.stream().map(name).toList();
    }
}
