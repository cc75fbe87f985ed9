package annalsdb;

import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;
import static annalsdb.ScriptedPool.error;

import annalsdb.internal.DatabaseValue;
import annalsdb.internal.FollowRequest;
import annalsdb.internal.FollowResponse;
import annalsdb.internal.LiveResponse;
import annalsdb.internal.ReadRequest;
import annalsdb.internal.ReadResponse;
import annalsdb.internal.SyncRequest;
import annalsdb.internal.SyncResponse;
import annalsdb.internal.TransactRequest;
import annalsdb.internal.TransactResponse;
import annalsdb.internal.TransactionReport;
import com.google.protobuf.ByteString;
import io.grpc.Metadata;
import io.grpc.Status;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** Tests the requests of serializable transactions and read levels against scripted responses. */
final class ProtocolTest {
    private static final String HEX = "ab".repeat(16);
    private static final ByteString INCARNATION = ByteString.fromHex(HEX);
    private static final List<?> WRITE = List.of(Annals.patch(1, Map.of("a/b", Optional.empty())));
    private static final Object CONFLICT = error("conflict", "TX_CONFLICT", "attribute", ":a/b");
    private static final Object BROKEN = Status.UNAVAILABLE.asRuntimeException(new Metadata());
    private static final Object COMMITTED = TransactResponse.newBuilder()
        .setReport(TransactionReport.newBuilder().setIncarnation(INCARNATION).setT(7)).build();

    private final ScriptedPool server;
    private final Client client;
    private final Database db;

    private ProtocolTest(Profile profile) {
        server = new ScriptedPool(profile);
        client = new Client(server, Duration.ofSeconds(30));
        db = client.database("db");
    }

    public static void main(String[] args) throws IOException {
        try (var certificates = TestServer.start()) {
            for (var test : List.<Consumer<ProtocolTest>>of(ProtocolTest::aRetryHasANewStateAndId,
                ProtocolTest::aBrokenResultStartsOver, ProtocolTest::aFailedReadAbortsEvenIfCaught,
                ProtocolTest::onlyOwnConflictsAreRetried, ProtocolTest::aReadWithoutATokenIsUnsupported,
                ProtocolTest::aRejectedResendIsInDoubt, ProtocolTest::onlyCommittedBasesEnterTheSession,
                ProtocolTest::aReissuedTokenNeverGoesBackwards, ProtocolTest::anInterruptedCommitNamesItsTransaction,
                ProtocolTest::concurrentReadsChainTheirTokens, ProtocolTest::aTxCannotEscape,
                ProtocolTest::readsAreLinearizableByDefault, ProtocolTest::aFeedStartsAndResumesAtAPosition,
                ProtocolTest::aRollbackLowersTheSessionToWhatWasSeenDuringTheRead,
                ProtocolTest::aReadTokenStaysInItsHandle, ProtocolTest::readLevelsIncludeOwnWrites,
                ProtocolTest::onlyAFinalConflictIsRetriedAfterALostResponse, ProtocolTest::anUnknownIdIsResent,
                ProtocolTest::aRejectedLiveStreamHasAppliedNothing, ProtocolTest::aMovedStreamIsNoFailureOfItsRoute)) {
                var fixture = new ProtocolTest(certificates.profile());
                try (fixture.client) {
                    test.accept(fixture);
                }
            }
        }
    }

    private void aRetryHasANewStateAndId() {
        server.respond(trailer("a")).respond(CONFLICT).respond(trailer("b")).respond(BROKEN).respond(COMMITTED);
        var report = db.runTransaction(ProtocolTest::readAndWrite).report().orElseThrow();
        var firstRead = sentRead();
        equal(firstRead.hasTransaction(), true);
        var first = server.sent(TransactRequest.class);
        equal(sentRead(), firstRead);
        var second = server.sent(TransactRequest.class);
        equal(second.getResent(), false);
        equal(server.sent(TransactRequest.class), second.toBuilder().setResent(true).build());
        equal(first.getTxId().equals(second.getTxId()), false);
        var state = second.getData().getTransaction();
        equal(List.of(state.getToken().toStringUtf8(), state.getWritesCount()), List.of("b", 1));
        var patch = state.getWrites(0).getForms().getValues(0).getVectorValue();
        equal(patch.getValues(2).getMapValue().getValues(0).hasNilValue(), true);
        equal(List.of(report.readToken(), db.readToken()), List.of(HEX + ".7", HEX + ".7"));
    }

    private void onlyAFinalConflictIsRetriedAfterALostResponse() {
        server.respond(trailer("a")).respond(BROKEN).respond(error("conflict", "TX_CONFLICT", "final", "true"));
        server.respond(trailer("b")).respond(BROKEN).respond(CONFLICT);
        fails("UNKNOWN_OUTCOME", () -> db.runTransaction(ProtocolTest::readAndWrite));
        equal(server.requests.size(), 6);
    }

    private void anUnknownIdIsResent() {
        var missing = error("not-found", "DB_NOT_FOUND");
        var id = Pipeline.newId();
        server.respond(BROKEN).respond(missing).respond(missing).respond(missing);
        fails("UNKNOWN_OUTCOME", () -> db.transact(id, WRITE));
        fails("UNKNOWN_OUTCOME", () -> db.withReadLevel(ReadLevel.LINEARIZABLE).transact(id, WRITE));
        fails("DB_NOT_FOUND", () -> db.transact(WRITE));
        for (boolean resent : List.of(false, true, true, false)) {
            equal(server.sent(TransactRequest.class).getResent(), resent);
        }
    }

    private void aRejectedLiveStreamHasAppliedNothing() {
        var missing = error("not-found", "DB_NOT_FOUND");
        failsOnASession("DB_NOT_FOUND", List.of(missing));
        failsOnASession("ROLE_MISSING", List.of(error("forbidden", "ROLE_MISSING")));
        failsOnASession("UNKNOWN_OUTCOME", List.of(error("fault", "INTERNAL")));
        failsOnASession("UNKNOWN_OUTCOME", List.of(Status.PERMISSION_DENIED.asRuntimeException(new Metadata())));
        failsOnASession("UNKNOWN_OUTCOME", List.of(LiveResponse.getDefaultInstance(), missing));
        failsOnASession("UNKNOWN_OUTCOME", List.of(BROKEN), List.of(missing));
    }

    private void aMovedStreamIsNoFailureOfItsRoute() {
        var route = server.connections.assign(new Lease(Lease.Kind.LIVE));
        long start = Connections.now();
        for (var end : List.of(error("unavailable", "DRAINING", "reconnect", "true"), BROKEN)) {
            server.respond(end).respond(error("not-found", "DB_NOT_FOUND"));
            fails("DB_NOT_FOUND", db::follow);
            equal(route.hasJustFailed(start), end == BROKEN);
        }
    }

    /** Each list has the events of one stream after it has received the transaction. */
    private void failsOnASession(String code, List<?>... streams) {
        var opened = new CompletableFuture<Void>();
        server.respond((Runnable) () -> opened.complete(null));
        for (var events : streams) server.respond(events.toArray());
        try (var live = db.live()) {
            opened.join();
            fails(code, () -> live.transact(WRITE));
        }
    }

    private void aBrokenResultStartsOver() {
        var header = header(INCARNATION, 9);
        server.respond(header, row(1), BROKEN).respond(header, row(1), row(2), trailer("a"));
        equal(db.runTransaction(tx -> tx.query("q")).stream().map(row -> row.get(0)).toList(), List.of(1L, 2L));
        equal(server.sent(ReadRequest.class), server.sent(ReadRequest.class));
    }

    private void onlyCommittedBasesEnterTheSession() {
        server.respond(header(INCARNATION, 9), trailer("a")).respond(header(ByteString.EMPTY, 11), trailer("b"));
        db.runTransaction(tx -> List.of(tx.query("q"), tx.query("q")));
        equal(db.readToken(), HEX + ".9");
        server.respond(header(INCARNATION, 10), trailer("a")).respond(CONFLICT);
        fails("TX_CONFLICT", () -> db.runTransaction(tx -> {
            tx.transact(WRITE);
            return tx.query("q");
        }, Duration.ZERO));
        equal(db.readToken(), HEX + ".9");
    }

    private void anInterruptedCommitNamesItsTransaction() {
        server.respond(trailer("a")).respond((Runnable) Thread.currentThread()::interrupt);
        var error = fails("UNKNOWN_OUTCOME", () -> db.runTransaction(ProtocolTest::readAndWrite));
        equal(Thread.interrupted(), true);
        sentRead();
        equal(error.details().get("tx-id"), Decoder.uuid(server.sent(TransactRequest.class).getTxId()).toString());
    }

    private void aFailedReadAbortsEvenIfCaught() {
        server.respond(CONFLICT).respond(error("incorrect", "NOT_AN_ENTITY"));
        fails("NOT_AN_ENTITY", () -> db.runTransaction(tx -> {
            tx.transact(WRITE);
            try {
                return tx.query("q");
            } catch (ConflictException e) {
                throw new IllegalStateException("wrapped", e);
            } catch (IncorrectException e) {
                return fails("NOT_AN_ENTITY", () -> tx.entity(1));
            }
        }));
    }

    private void onlyOwnConflictsAreRetried() {
        server.respond(trailer("a")).respond(CONFLICT);
        var nested = fails("TX_CONFLICT",
            () -> db.runTransaction(outer -> db.runTransaction(ProtocolTest::readAndWrite, Duration.ZERO)));
        equal(nested.details(), Map.of("attribute", ":a/b"));
        server.respond(trailer("a")).respond(error("conflict", "UNIQUE_CONFLICT"));
        fails("UNIQUE_CONFLICT", () -> db.runTransaction(ProtocolTest::readAndWrite));
    }

    private void aReadWithoutATokenIsUnsupported() {
        server.respond(row(1), trailer(""));
        fails("UNSUPPORTED", () -> db.runTransaction(ProtocolTest::readAndWrite));
    }

    private void aRejectedResendIsInDoubt() {
        server.respond(trailer("a")).respond(BROKEN).respond(error("forbidden", "ROLE_MISSING"));
        var error = fails("UNKNOWN_OUTCOME", () -> db.runTransaction(ProtocolTest::readAndWrite));
        equal(error.hint().toString().contains("before you run it again"), true);
    }

    private void concurrentReadsChainTheirTokens() {
        db.runTransaction(tx -> {
            var second = new Thread(() -> tx.history().query("q"));
            Runnable overlap = () -> {
                second.start();
                while (second.isAlive() && second.getState() != Thread.State.WAITING) Thread.yield();
            };
            server.respond(overlap, trailer("a")).respond(trailer("b")).respond(COMMITTED);
            return readAndWrite(tx);
        });
        sentRead();
        var waited = sentRead().getTransaction();
        equal(List.of(waited.getToken().toStringUtf8(), waited.getWritesCount()), List.of("a", 0));
        equal(server.sent(TransactRequest.class).getData().getTransaction().getToken().toStringUtf8(), "b");
    }

    private void aTxCannotEscape() {
        Tx ended = db.runTransaction(tx -> tx);
        equal(ended.report(), Optional.empty());
        fails("INVALID_ARGUMENT", () -> ended.history().query("q"));
        fails("INVALID_ARGUMENT", () -> ended.transact(WRITE));
        fails("INVALID_ARGUMENT", () -> db.runTransaction(tx -> db.query("q", tx)));
        fails("INVALID_ARGUMENT", () -> db.runTransaction(tx -> tx.query("q", db)));
        fails("INVALID_VIEW", () -> db.asOf(1).runTransaction(tx -> tx));
    }

    private void readsAreLinearizableByDefault() {
        for (var handle : List.of(db, db.history(), db.atLeast(HEX + ".9"))) {
            equal(read(handle).getReadLevel().hasLinearizable(), true);
            equal(handle.liveValue().getReadLevel().hasLinearizable(), true);
        }
        equal(read(db.withReadLevel(ReadLevel.SESSION)).getReadLevel().hasAtLeastT(), true);
    }

    private void aRollbackLowersTheSessionToWhatWasSeenDuringTheRead() {
        db.observe(new Basis(INCARNATION, 30, 1), 0);
        db.observe(new Basis(INCARNATION, 29, 2), 0);
        Runnable concurrentCommit = () -> db.observe(new Basis(INCARNATION, 5, -1), 0);
        server.respond(concurrentCommit, header(INCARNATION, 4), trailer(""));
        db.query("q");
        sentRead();
        equal(db.readToken(), HEX + ".5." + "f".repeat(16));
        var sent = read(db.withReadLevel(ReadLevel.SESSION));
        equal(List.of(sent.getReadLevel().getAtLeastT(), sent.getSeenMark()), List.of(5L, -1L));
    }

    private void aFeedStartsAndResumesAtAPosition() {
        var first = FollowResponse.newBuilder().setIncarnation(INCARNATION).setThroughT(3).setMark(10);
        server.respond(first.build(), BROKEN).respond(error("conflict", "DIVERGED"));
        try (var log = db.follow(HEX + ".2.000000000000000f")) {
            fails("DIVERGED", log::next);
        }
        server.respond(error("conflict", "DIVERGED"));
        fails("DIVERGED", () -> db.atLeast(HEX + ".7").follow(1));
        for (var expected : List.of(List.of(2L, 2L, 15L), List.of(3L, 3L, 10L), List.of(1L, 7L, 0L))) {
            var sent = server.sent(FollowRequest.class);
            equal(List.of(sent.getAfterT(), sent.getSeen().getT(), sent.getSeen().getMark()), expected);
        }
        fails("INVALID_ARGUMENT", () -> db.follow(""));
    }

    private void aReadTokenStaysInItsHandle() {
        var db = this.db.withReadLevel(ReadLevel.SESSION);
        equal(read(db.atLeast(HEX + ".9")).getSeenIncarnation(), INCARNATION);
        db.observe(new Basis(INCARNATION, 7, 0), 0);
        equal(read(db.atLeast(HEX + ".9").history()).getReadLevel().getAtLeastT(), 9L);
        equal(read(db.atLeast(HEX + ".3")).getReadLevel().getAtLeastT(), 7L);
        equal(read(db.atLeast("cd".repeat(16) + ".3")).getReadLevel().hasLinearizable(), true);
        equal(read(db.atLeast(null).atLeast("")).getReadLevel().getAtLeastT(), 7L);
        for (String token : List.of("7", HEX, HEX + ".-1", HEX + ".1\n", HEX + ".1.f", HEX + "." + "9".repeat(19))) {
            fails("INVALID_ARGUMENT", () -> db.atLeast(token));
        }
    }

    private void aReissuedTokenNeverGoesBackwards() {
        equal(db.atLeast(HEX + ".9").readToken(), HEX + ".9");
        db.observe(new Basis(INCARNATION, 7, 0), 0);
        equal(db.atLeast(HEX + ".9").readToken(), HEX + ".9");
        equal(db.atLeast(HEX + ".3").readToken(), HEX + ".7");
        equal(db.atLeast("cd".repeat(16) + ".9").readToken(), HEX + ".7");
    }

    private void readLevelsIncludeOwnWrites() {
        equal(read(client.withReadLevel(ReadLevel.LINEARIZABLE).database("db")).getReadLevel().hasLinearizable(), true);
        var recent = db.withReadLevel(ReadLevel.maxStaleness(Duration.ofHours(1)));
        for (var expired : List.of(recent, db.withReadLevel(ReadLevel.maxStaleness(Duration.ofNanos(1))))) {
            server.respond(SyncResponse.newBuilder().setIncarnation(INCARNATION).setT(5).build()).respond(trailer(""));
            expired.query("q");
            server.sent(SyncRequest.class);
            equal(sentRead().getReadLevel().getAtLeastT(), 5L);
        }
        server.respond(COMMITTED);
        db.transact(WRITE);
        server.sent(TransactRequest.class);
        equal(read(recent).getReadLevel().getAtLeastT(), 7L);
    }

    private DatabaseValue read(Database handle) {
        server.respond(trailer(""));
        handle.query("q");
        return sentRead();
    }

    private DatabaseValue sentRead() {
        return server.sent(ReadRequest.class).getQuery().getDatabase();
    }

    private static Tx readAndWrite(Tx tx) {
        tx.query("q");
        tx.transact(WRITE);
        return tx;
    }

    private static ReadResponse header(ByteString incarnation, long t) {
        var response = ReadResponse.newBuilder();
        response.getHeaderBuilder().setIncarnation(incarnation).setBasisT(t);
        return response.build();
    }

    private static ReadResponse row(long value) {
        var response = ReadResponse.newBuilder();
        response.getChunkBuilder().setRowCount(1).setResumeToken(ByteString.copyFromUtf8("resume"))
            .addColumnsBuilder().getLongsBuilder().addValues(value);
        return response.build();
    }

    private static ReadResponse trailer(String token) {
        var response = ReadResponse.newBuilder();
        response.getTrailerBuilder().setTransactionToken(ByteString.copyFromUtf8(token));
        return response.build();
    }
}
