package annalsdb;

import static annalsdb.Annals.attribute;
import static annalsdb.Annals.lookup;
import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import java.util.stream.LongStream;

/** Tests that warnings reach the log, the handler and the results, and that strict mode turns them into errors. */
final class WarningsTest {
    private static final String MISTYPED = "[:find ?n\n :where [?e :p/name ?n] [?e :p/born ?b] [(< ?b \"2020-01-01\")]]";
    private static final String TRUNCATED = "[:find (pull ?e [:p/tags]) :where [?e :p/name]]";
    private static final String NAMES = "[:find [?n ...] :where [_ :p/name ?n]]";
    private static final Lookup ANN = lookup("p/name", "Ann");
    private static final Logger LOGGER = Logger.getLogger("annalsdb");
    private static final List<String> LOGGED = new CopyOnWriteArrayList<>();

    public static void main(String[] args) throws Exception {
        LOGGER.setFilter(entry -> !LOGGED.add(entry.getLevel() + " " + entry.getMessage()));
        try (var server = TestServer.start(); var client = Annals.connect(server.profile())) {
            var db = client.createDatabase("test");
            db.declare(List.of(attribute("p/name", "string", Annals.UNIQUE_IDENTITY), attribute("p/born", "instant"),
                attribute("p/tags", "long", Annals.MANY)));
            var tags = LongStream.range(0, 1001).boxed().toList();
            db.transact(List.of(Map.of("p/name", "Ann", "p/born", Instant.EPOCH, "p/tags", tags)));

            aLoopLogsOnce(db);
            eachTruncatedAttributeIsLogged(client.createDatabase("lists"), tags);
            aHandlerGetsEveryOccurrenceExceptIgnoredCodes(client);
            strictModeFailsReadsAndOneSubscription(client.withStrictWarnings().database("test"));
            aCommitNeverThrows(client.withStrictWarnings());
        }
    }

    private static void aLoopLogsOnce(Database db) {
        for (int run = 0; run < 3; run++) {
            var rows = db.query(MISTYPED);
            equal(rows.as(String.class).toList(), List.of("Ann"));
            equal(codes(rows.warnings()), List.of("INCOMPARABLE_TYPES"));
            equal(rows.warnings().get(0).where().contains("^"), true);
        }
        try (var subscription = db.subscribe(MISTYPED)) {
            subscription.next();
            equal(codes(subscription.warnings()), List.of("INCOMPARABLE_TYPES"));
        }
        equal(LOGGED.size(), 1);
        String line = LOGGED.remove(0);
        for (var part : List.of("WARNING INCOMPARABLE_TYPES", "line 2", "hint: ", "?n :where", "docs/pitfalls.md")) {
            if (!line.contains(part)) throw new AssertionError(part + " is not in " + line);
        }
    }

    private static void eachTruncatedAttributeIsLogged(Database db, List<Long> values) {
        for (String name : List.of("n/subs", "n/tags")) {
            db.declare(List.of(attribute(name, "long", Annals.MANY)));
            long entity = db.transact(List.of(Map.of("db/id", "e", name, values))).tempIds().get("e");
            for (int run = 0; run < 2; run++) db.pull("[*]", entity);
            equal(LOGGED.size(), 1);
            equal(LOGGED.remove(0).contains(name), true);
        }
    }

    private static void aHandlerGetsEveryOccurrenceExceptIgnoredCodes(Client client) {
        var seen = new ArrayList<Warning>();
        var db = client.withWarningHandler(seen::add).withIgnoredWarnings("INCOMPARABLE_TYPES").database("test");
        db.pull("[:p/tags]", ANN);
        db.pull("[:p/tags]", ANN);
        db.runTransaction(tx -> tx.query(TRUNCATED));
        try (var rows = db.query(MISTYPED)) {
            equal(rows.warnings(), List.of());
        }
        equal(codes(seen), Collections.nCopies(3, "PULL_TRUNCATED"));
        equal(LOGGED, List.of());
    }

    private static void strictModeFailsReadsAndOneSubscription(Database db) {
        rejects("INCOMPARABLE_TYPES", () -> db.query(MISTYPED));
        rejects("PULL_TRUNCATED", () -> db.query(TRUNCATED));
        rejects("UNKNOWN_ATTRIBUTE", () -> db.pull("[:p/nmae]", ANN));
        rejects("PULL_TRUNCATED", () -> db.runTransaction(tx -> {
            tx.transact(List.of(Map.of("p/name", "Aborted")));
            return fails("STRICT_WARNING", () -> tx.query(TRUNCATED));
        }));
        try (var session = db.live()) {
            var wrong = session.subscribe(MISTYPED);
            var right = session.subscribe(NAMES);
            rejects("INCOMPARABLE_TYPES", wrong::next);
            session.transact(List.of(Map.of("p/name", "Bob")));
            equal(right.next().rows().stream().map(row -> row.string(0)).toList(), List.of("Ann", "Bob"));
        }
    }

    private static void aCommitNeverThrows(Client strict) {
        var db = strict.database("test");
        var data = truncatingCall(db);
        rejects("PULL_TRUNCATED", () -> db.speculate(data));
        var reports = new ArrayList<>(List.of(db.transact(data)));
        equal(LOGGED.size(), 1);
        db.pipeline(List.of(data), reports::add);
        equal(LOGGED.size(), 1);
        var failing = strict.withWarningHandler(warning -> equal(warning, "")).database("test");
        try (var session = failing.live()) {
            reports.add(session.transact(data));
        }
        reports.add(failing.transact(data));
        equal(reports.stream().map(report -> codes(report.warnings())).toList(),
            Collections.nCopies(4, List.of("PULL_TRUNCATED")));
    }

    private static List<?> truncatingCall(Database db) {
        db.transact(List.of(new Edn("""
            [{:db/ident :p/count-tags
              :db/fn {:params [?e] :where [[(pull $ [:p/tags] ?e) ?p]] :tx [[:db/add ?e :db/doc "counted"]]}}]""")));
        return List.of(List.of(Annals.kw("p/count-tags"), ANN));
    }

    private static void rejects(String code, Runnable call) {
        equal(fails("STRICT_WARNING", call).details().get("warning"), code);
    }

    private static List<String> codes(List<Warning> warnings) {
        return warnings.stream().map(Warning::code).toList();
    }
}
