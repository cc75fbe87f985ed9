package annalsdb;

import static annalsdb.Annals.add;
import static annalsdb.Annals.attribute;
import static annalsdb.Annals.patch;
import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import java.io.IOException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.LongConsumer;
import java.util.logging.Logger;

/** Tests runTransaction and patch against a server. */
final class SerializableTest {
    private static final int CALLERS = 8;

    private enum Status { PAID }

    public static void main(String[] args) throws Exception {
        try (var server = TestServer.start(); var client = Annals.connect(server.profile())) {
            var db = client.createDatabase("hotel");
            db.transact(List.of(attribute("b/room", "long", Annals.INDEXED), attribute("b/guest", "string"),
                attribute("b/tags", "string", Annals.MANY), attribute("b/status", "keyword")));
            concurrentCallersBookOnce(db);
            readsSeeOwnWrites(db);
            aConflictIsRetriedUntilTheDeadline(db);
            aFailureCommitsNothing(db);
            patchReplacesAndRetracts(db);
            readsAndPatchesAcceptAnIdAsText(db);
            aConflictWithAnOwnCommitEndsTheRetries(db);
            aHarmlessCommitGetsOneWarning(db);
            aReferenceDeclaresItsTarget(db);
        }
    }

    private static void concurrentCallersBookOnce(Database db) throws Exception {
        var allHaveRead = new CountDownLatch(CALLERS);
        Callable<Boolean> caller = () -> db.runTransaction(tx -> {
            boolean free = bookings(tx, 1).isEmpty();
            allHaveRead.countDown();
            equal(allHaveRead.await(30, TimeUnit.SECONDS), true);
            if (free) tx.transact(booking(1));
            return free;
        });
        var threads = Executors.newFixedThreadPool(CALLERS);
        var results = threads.invokeAll(Collections.nCopies(CALLERS, caller));
        threads.shutdown();
        int booked = 0;
        for (var result : results) booked += result.get() ? 1 : 0;
        equal(List.of(booked, bookings(db, 1).size()), List.of(1, 1));
    }

    private static void readsAndPatchesAcceptAnIdAsText(Database db) {
        String id = db.transact(List.of(Map.of("db/id", "b", "b/guest", "Ann"))).tempIds().get("b").toString();
        db.transact(List.of(Annals.patch(id, Map.of("b/guest", "Bo"))));
        equal(db.entity(id).get("b/guest"), "Bo");
        equal(db.datoms(Index.EAVT, id).stream().count(), 1L);
    }

    private static void readsSeeOwnWrites(Database db) {
        String before = db.readToken();
        var report = db.runTransaction(tx -> {
            tx.transact(booking(2));
            long id = tx.preview().tempIds().get("new");
            equal(bookings(tx, 2), List.of(id));
            tx.transact(List.of(add(id, "b/guest", "bob")));
            equal(tx.pull("[:b/guest]", id), Map.of("b/guest", "bob"));
            equal(tx.entity(id).get("b/room"), 2L);
            equal(tx.datoms(Index.EAVT, id).stream().count(), 2L);
            equal(Checks.unmarked(db.readToken()), Checks.unmarked(before));
            equal(bookings(db, 2), List.of());
            return tx;
        }).report().orElseThrow();
        equal(Checks.unmarked(db.readToken()), Checks.unmarked(report.readToken()));
        equal(db.entity(report.tempIds().get("new")).get("b/guest"), "bob");
    }

    private static void aConflictIsRetriedUntilTheDeadline(Database db) {
        var attempts = new AtomicInteger();
        int seen = db.runTransaction(tx -> {
            int count = bookings(tx, 3).size();
            if (attempts.incrementAndGet() == 1) commitAsRival(db, booking(3));
            tx.transact(booking(4));
            return count;
        });
        equal(List.of(seen, attempts.get(), bookings(db, 4).size()), List.of(1, 2, 1));
        var last = fails("TX_CONFLICT", () -> db.runTransaction(tx -> {
            bookings(tx, 3);
            tx.transact(booking(5));
            return commitAsRival(db, booking(3));
        }, Duration.ofMillis(100)));
        equal(last.kind(), "conflict");
        equal(last.details().keySet().containsAll(Set.of("cause", "attribute")), true);
        equal(bookings(db, 5), List.of());
    }

    private static void aFailureCommitsNothing(Database db) {
        try {
            db.runTransaction(tx -> {
                tx.transact(booking(6));
                throw new IOException("declined");
            });
            throw new AssertionError("expected the function's exception");
        } catch (IOException e) {
            equal(e.getMessage(), "declined");
        }
        fails("NOT_AN_ENTITY", () -> db.runTransaction(tx -> {
            tx.transact(booking(6));
            return fails("NOT_AN_ENTITY", () -> tx.query("[:find ?b :where [?b :b/misspelt]]"));
        }));
        equal(bookings(db, 6), List.of());
    }

    private static void patchReplacesAndRetracts(Database db) {
        long id = db.transact(booking(7)).tempIds().get("new");
        db.transact(List.of(patch(id, Map.of("b/tags", List.of("a", "b"), "b/status", Status.PAID))));
        db.transact(List.of(patch(id, Map.of("b/tags", Set.of("b", "c"), "b/guest", Optional.empty()))));
        equal(db.entity(id),
            Map.of("db/id", id, "b/room", 7L, "b/tags", Set.of("b", "c"), "b/status", Annals.kw("PAID")));
        db.transact(List.of(Annals.retractEntity(id)));
        var missing = fails("ENTITY_NOT_FOUND", () -> db.transact(List.of(patch(id, Map.of("b/room", 8)))));
        equal(missing.kind(), "not-found");
    }

    private static void aConflictWithAnOwnCommitEndsTheRetries(Database db) {
        try (var session = db.live()) {
            List<LongConsumer> commits = List.of(
                t -> session.transact(booking(9)),
                t -> db.declare(List.of(attribute("b/new", "long"))),
                t -> {
                    session.submit(booking(9));
                    try (var log = db.follow(t - 1)) {
                        log.next();
                    }
                });
            for (var commit : commits) {
                long next = db.sync() + 1;
                var error = fails("NESTED_COMMIT", () -> db.runTransaction(tx -> {
                    bookings(tx, 9);
                    commit.accept(next);
                    tx.transact(booking(10));
                    return null;
                }));
                equal(List.of(error.details(), db.sync()), List.of(Map.of("t", "" + next), next));
            }
        }
    }

    private static void aHarmlessCommitGetsOneWarning(Database db) {
        var warnings = new AtomicInteger();
        var logger = Logger.getLogger("annalsdb");
        logger.setFilter(entry -> warnings.incrementAndGet() == 0);
        db.runTransaction(tx -> {
            if (bookings(tx, 11).isEmpty()) commitAsRival(db, booking(11));
            tx.transact(booking(12));
            return db.transact(booking(13));
        });
        db.transact(List.of());
        logger.setFilter(null);
        equal(List.of(bookings(db, 13).size(), warnings.get()), List.of(2, 1));
    }

    private static void aReferenceDeclaresItsTarget(Database db) {
        db.declare(List.of(attribute("bill/booking", "ref", Annals.target("b/room"), Annals.ON_DELETE_REJECT),
            attribute("key/booking", "ref", Annals.target("b/room"), Annals.ON_DELETE_CASCADE)));
        var ids = db.transact(List.of(booking(14).get(0), Map.of("db/id", "bill", "bill/booking", "new"),
            Map.of("db/id", "key", "key/booking", "new", "b/guest", "ann"))).tempIds();
        fails("ENTITY_REFERENCED", () -> db.transact(List.of(Annals.retractEntity(ids.get("new")))));
        db.transact(List.of(Annals.retractEntity(ids.get("new")), Annals.retractEntity(ids.get("bill"))));
        equal(db.entity(ids.get("key")), null);
    }

    private static Report commitAsRival(Database db, List<?> forms) {
        return CompletableFuture.supplyAsync(() -> db.transact(forms), call -> new Thread(call).start()).join();
    }

    private static List<?> booking(long room) {
        return List.of(Map.of("db/id", "new", "b/room", room, "b/guest", "ann"));
    }

    private static List<Long> bookings(DatabaseReader db, long room) {
        return db.query("[:find ?b :in $ ?room :where [?b :b/room ?room]]", room).as(Long.class).toList();
    }
}
