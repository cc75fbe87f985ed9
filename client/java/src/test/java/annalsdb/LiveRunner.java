package annalsdb;

import static annalsdb.Runner.json;
import static annalsdb.Runner.list;
import static annalsdb.Runner.number;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.function.Function;
import java.util.function.Supplier;

/** Executes the requests of the conformance suite that use live queries. */
final class LiveRunner {
    private final Map<Object, Source> sources = new HashMap<>();
    private LiveSession session;

    private record Source(Supplier<Object> next, Runnable close) {}

    Object execute(Database db, Map<?, ?> q) {
        switch ((String) q.get("op")) {
            case "live" -> {
                if (session != null) session.close();
                session = db.live(Duration.ofMillis(number(q.get("min_interval_ms"))));
            }
            case "subscribe" -> sources.put(q.get("name"), subscribe(q));
            case "unsubscribe" -> sources.get(q.get("name")).close().run();
            case "follow" -> {
                var log = q.get("position") instanceof String position ? db.follow(position)
                    : db.follow(number(q.get("after_t")));
                sources.put(q.get("name"), new Source(() -> transaction(log.next()), log::close));
            }
            case "submit" -> {
                var submitted = new ArrayList<Future<Report>>();
                for (Object data : (List<?>) q.get("transactions")) submitted.add(submit(list(data)));
                return submitted.stream().map(LiveRunner::outcome).toList();
            }
            default -> {
                return sources.get(q.get("name")).next().get();
            }
        }
        return null;
    }

    void close() {
        if (session != null) session.close();
        sources.values().forEach(source -> source.close().run());
        sources.clear();
    }

    /** A session that has already failed throws instead of returning a future. */
    private Future<Report> submit(List<?> data) {
        try {
            return session.submit(data);
        } catch (AnnalsException e) {
            return CompletableFuture.failedFuture(e);
        }
    }

    private Source subscribe(Map<?, ?> q) {
        String query = (String) q.get("query"), pattern = q.get("pattern") instanceof String text ? text : "";
        return switch ((String) q.get("kind")) {
            case "query" -> source(session.subscribe(query, list(q.get("args")).toArray()),
                snapshot -> rows(snapshot, row -> json(row.toList())));
            case "pull" -> source(session.subscribePull(pattern, list(q.get("entities"))),
                snapshot -> rows(snapshot, map -> new Object[] {json(map)}));
            default -> source(session.subscribeScope(query, list(q.get("args")), pattern), LiveRunner::scope);
        };
    }

    private static <S> Source source(Subscription<S> subscription, Function<S, Object> convert) {
        return new Source(() -> convert.apply(subscription.next()), subscription::close);
    }

    private static <T> Object rows(Snapshot<T> s, Function<T, Object> convert) {
        if (s.error().isPresent()) return Map.of("t", s.t(), "error", s.error().get().code());
        return Map.of("t", s.t(), "rows", s.rows().stream().map(convert).toList(),
            "added", s.added().stream().map(convert).toList(), "removed", s.removed().stream().map(convert).toList());
    }

    private static Object scope(ScopeSnapshot s) {
        if (s.error().isPresent()) return Map.of("t", s.t(), "error", s.error().get().code());
        return Map.of("t", s.t(), "rows", facts(s.entities().values().stream().flatMap(set -> set.stream()).toList()),
            "added", facts(s.added()), "removed", facts(s.removed()),
            "entered", json(s.entered()), "left", json(s.left()));
    }

    private static Object facts(List<Fact> facts) {
        return json(facts.stream().map(fact -> List.of(fact.e(), fact.a(), fact.v())).toList());
    }

    private static Object transaction(Transaction transaction) {
        var datoms = transaction.datoms().stream().map(d -> List.of(d.e(), d.a(), d.v(), d.tx(), d.added())).toList();
        return Map.of("t", transaction.t(), "position", transaction.position(), "datoms", json(datoms));
    }

    private static Object outcome(Future<Report> future) {
        try {
            return future.get().t();
        } catch (ExecutionException e) {
            return ((AnnalsException) e.getCause()).code();
        } catch (InterruptedException e) {
            throw Call.interrupted();
        }
    }
}
