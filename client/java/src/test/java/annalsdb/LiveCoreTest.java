package annalsdb;

import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import annalsdb.LiveSession.State;
import annalsdb.internal.Chunk;
import annalsdb.internal.LiveChange;
import annalsdb.internal.LiveOutcome;
import annalsdb.internal.LiveRequest;
import annalsdb.internal.LiveResponse;
import annalsdb.internal.LiveTransaction;
import annalsdb.internal.Splice;
import annalsdb.internal.TransactionReport;
import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import com.google.rpc.ErrorInfo;
import com.google.rpc.Status;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.RejectedExecutionException;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Tests the state of a live session with scripted responses, without a server. */
final class LiveCoreTest {
    private static final int SEEDS = 100;
    private static final ByteString INCARNATION = ByteString.copyFromUtf8("0123456789abcdef");
    private static final Keyword ATTRIBUTE = new Keyword("a/b");

    private final Client client = new Client(null, Duration.ZERO);
    private final Database db = client.database("db").withReadLevel(ReadLevel.SESSION);
    private final List<LiveRequest> sent = new ArrayList<>();
    private final LiveCore core = new LiveCore(db, Duration.ZERO, Duration.ZERO, false, () -> {});
    private long t;

    private LiveCoreTest() {
        core.connect(sent::add);
    }

    public static void main(String[] args) {
        for (int seed = 0; seed < SEEDS; seed++) {
            try {
                new LiveCoreTest().rowsMatchAModel(new Random(seed));
                new LiveCoreTest().scopesMatchAModel(new Random(seed));
            } catch (AssertionError e) {
                throw new AssertionError("seed " + seed, e);
            }
        }
        new LiveCoreTest().aNewStreamRepeatsWhatIsUnfinished();
        new LiveCoreTest().aSubscriptionDoesNotWaitForALostBasis();
        new LiveCoreTest().anErrorIsReportedOnceAndTheSubscriptionContinues();
        new LiveCoreTest().transactionsCompleteAfterTheirUpdateAndAreLimited();
        new LiveCoreTest().aListenerHasOneTaskAtATime();
        new LiveCoreTest().aMalformedUpdateEndsTheSession();
    }

    /** The rows are byte arrays with few values, so they have duplicates and need equality by content. */
    private void rowsMatchAModel(Random random) {
        var subscription = subscribe();
        List<Integer> model = new ArrayList<>(), seen = null;
        for (int step = 0; step < 60; step++) {
            if (random.nextInt(8) == 0) breakDuringAnUpdate(randomSplices(random, new ArrayList<>(model)));
            core.receive(LiveResponse.newBuilder().addChanges(randomSplices(random, model)).build());
            advance(randomSplices(random, model));
            if (random.nextBoolean()) continue;
            var snapshot = subscription.poll(Duration.ZERO);
            equal(snapshot.isPresent(), !model.equals(seen));
            if (snapshot.isEmpty()) continue;
            List<Integer> before = seen == null ? List.of() : seen;
            equal(snapshot.get().t(), t);
            equal(numbers(snapshot.get().rows()), model);
            equal(numbers(snapshot.get().added()).stream().sorted().toList(), minus(model, before));
            equal(numbers(snapshot.get().removed()).stream().sorted().toList(), minus(before, model));
            seen = List.copyOf(model);
        }
    }

    private static LiveChange.Builder randomSplices(Random random, List<Integer> model) {
        var change = LiveChange.newBuilder().setId(1).setReset(random.nextInt(10) == 0);
        if (change.getReset()) model.clear();
        var rows = new ArrayList<List<?>>();
        for (int splices = random.nextInt(3); splices > 0; splices--) {
            int at = random.nextInt(model.size() + 1), removed = random.nextInt(Math.min(model.size() - at, 3) + 1);
            var inserted = random.ints(random.nextInt(3), 0, 3).boxed().toList();
            model.subList(at, at + removed).clear();
            model.addAll(at, inserted);
            inserted.forEach(n -> rows.add(List.of(new byte[] {n.byteValue()})));
            change.addSplices(Splice.newBuilder().setAt(at).setRemoved(removed).setInserted(inserted.size()));
        }
        return change.setRows(chunk(rows));
    }

    private void scopesMatchAModel(Random random) {
        var scope = core.subscribe(annalsdb.internal.Subscription.newBuilder(), Map.of(), new LiveEntities());
        Set<Fact> model = Set.of(), seen = null;
        for (int step = 0; step < 40; step++) {
            var next = Stream.generate(() -> new Fact(random.nextInt(3), ATTRIBUTE, new byte[random.nextInt(2)]))
                .limit(random.nextInt(5)).collect(Collectors.toSet());
            boolean reset = random.nextInt(5) == 0;
            Set<Fact> base = reset ? Set.of() : model;
            var left = without(ids(base), ids(next));
            var retracted = without(base, next).stream().filter(fact -> !left.contains(fact.e())).toList();
            advance(LiveChange.newBuilder().setId(1).setReset(reset).addAllLeft(left).setRetracted(facts(retracted))
                .setAsserted(facts(without(next, base))));
            model = next;
            if (random.nextBoolean()) continue;
            var snapshot = scope.poll(Duration.ZERO);
            equal(snapshot.isPresent(), !model.equals(seen));
            if (snapshot.isEmpty()) continue;
            var s = snapshot.get();
            Set<Fact> before = seen == null ? Set.of() : seen;
            equal(s.entities(), model.stream().collect(Collectors.groupingBy(Fact::e, Collectors.toSet())));
            equal(List.of(Set.of(s.added().toArray()), Set.of(s.removed().toArray()), s.entered(), s.left()),
                List.of(without(model, before), without(before, model), without(ids(model), ids(before)),
                    without(ids(before), ids(model))));
            seen = model;
        }
    }

    private void aNewStreamRepeatsWhatIsUnfinished() {
        var kept = subscribe();
        subscribe().close();
        equal(sent.get(3).getUnsubscribeList(), List.of(2L));
        advance(insert(7).setResumeToken(ByteString.copyFromUtf8("applied")), insert(8).setId(2));
        equal(db.observed(), new Basis(INCARNATION, 1, 0));
        var first = submit();
        core.receive(LiveResponse.newBuilder().addChanges(insert(9).setResumeToken(INCARNATION)).build());
        core.disconnect(Failure.unreachable("test"), true);
        equal(core.state(), State.RECONNECTING);
        var second = submit();
        db.observe(new Basis(INCARNATION, 5, 0), 0);
        sent.clear();
        core.connect(sent::add);
        var request = sent.get(0);
        equal(request.getOpen().getDatabase().getIncarnation(), INCARNATION);
        equal(request.getOpen().getDatabase().getReadLevel().getAtLeastT(), 5L);
        equal(request.getSubscribeList().stream().map(s -> s.getResumeToken().toStringUtf8()).toList(),
            List.of("applied"));
        equal(request.getTransactionsList().stream().map(tx -> Decoder.uuid(tx.getTxId())).toList(),
            List.of(first.id, second.id));
        equal(request.getTransactionsList().stream().map(LiveTransaction::getResent).toList(), List.of(true, false));
        equal(numbers(kept.next().rows()), List.of(7));
        db.observe(new Basis(INCARNATION, 6, 0), 0);
        subscribe();
        equal(sent.get(1).getAtLeastT(), 6L);
    }

    private void aSubscriptionDoesNotWaitForALostBasis() {
        t = 29;
        advance();
        core.disconnect(Failure.unreachable("test"), true);
        core.connect(sent::add);
        var opened = sent.getLast().getOpen().getDatabase();
        equal(List.of(opened.getIncarnation(), opened.getSeenIncarnation()), List.of(ByteString.EMPTY, INCARNATION));
        subscribe();
        equal(sent.getLast().getAtLeastT(), 0L);
        t = 1;
        advance();
        subscribe();
        equal(sent.getLast().getAtLeastT(), 2L);
    }

    private void anErrorIsReportedOnceAndTheSubscriptionContinues() {
        var subscription = subscribe();
        fails("DEADLINE_EXCEEDED", subscription::next);
        advance(insert(1));
        subscription.next();
        advance(LiveChange.newBuilder().setId(1).setError(error("DIVISION_BY_ZERO")));
        var failed = subscription.next();
        equal(List.of(failed.error().orElseThrow().code(), failed.rows(), numbers(failed.removed())),
            List.of("DIVISION_BY_ZERO", List.of(), List.of(1)));
        advance(LiveChange.newBuilder().setId(1).setError(error("DIVISION_BY_ZERO")));
        equal(subscription.poll(Duration.ZERO), Optional.empty());
        advance(LiveChange.newBuilder().setId(1).setReset(true));
        equal(subscription.next().error(), Optional.empty());
        advance(LiveChange.newBuilder().setId(1).setError(error("INVALID_QUERY")).setEnded(true));
        fails("INVALID_QUERY", subscription::next);
        equal(core.state(), State.CONNECTED);
    }

    private void transactionsCompleteAfterTheirUpdateAndAreLimited() {
        var subscription = subscribe();
        var writes = Stream.generate(this::submit).limit(LiveCore.MAX_IN_FLIGHT).toList();
        fails("DEADLINE_EXCEEDED", this::submit);
        var visible = writes.get(0).outcome.thenApply(report -> numbers(subscription.latest().rows()));
        core.receive(LiveResponse.newBuilder()
            .addOutcomes(outcome(writes.get(0)).setCommitted(TransactionReport.newBuilder().setT(1)))
            .addOutcomes(outcome(writes.get(1)).setRejected(error("NIL_VALUE"))).build());
        equal(visible.isDone(), false);
        advance(insert(4));
        equal(visible.join(), List.of(4));
        equal(code(writes.get(1).outcome), "NIL_VALUE");
        core.disconnect(Failure.unreachable("test"), true);
        var unsent = submit();
        core.end(null, true);
        equal(List.of(code(writes.get(2).outcome), code(unsent.outcome)), List.of("UNKNOWN_OUTCOME", "CANCELLED"));
        equal(subscription.iterator().hasNext(), false);
        fails("CANCELLED", this::subscribe);
    }

    private void aListenerHasOneTaskAtATime() {
        var tasks = new ArrayDeque<Runnable>();
        var added = new ArrayList<List<Integer>>();
        var subscription = subscribe();
        var done = subscription.listen(tasks::add, snapshot -> added.add(numbers(snapshot.added())));
        for (int i = 0; i < 3; i++) advance(insert(i));
        equal(tasks.size(), 1);
        tasks.remove().run();
        equal(List.of(added, tasks.size()), List.of(List.of(List.of(0, 1, 2)), 0));
        subscription.close();
        tasks.remove().run();
        equal(done.thenApply(nothing -> "closed").getNow("open"), "closed");

        var throwing = subscribe().listen(Runnable::run, snapshot -> {
            throw Failure.invalid("test");
        });
        advance(insert(1).setId(2));
        equal(code(throwing), "INVALID_ARGUMENT");
        var rejected = subscribe();
        rejected.listen(task -> {
            throw new RejectedExecutionException();
        }, snapshot -> {});
        fails("CANCELLED", rejected::next);
        equal(core.state(), State.CONNECTED);
    }

    private void aMalformedUpdateEndsTheSession() {
        var subscription = subscribe();
        advance(insert(1), LiveChange.newBuilder().setId(1).addSplices(Splice.newBuilder().setAt(5).setRemoved(1)));
        fails("INTERNAL", subscription::next);
        equal(core.state(), State.CLOSED);
    }

    private Subscription<Snapshot<Row>> subscribe() {
        return core.subscribe(annalsdb.internal.Subscription.newBuilder(), Map.of(), new LiveRows<>(row -> row));
    }

    private LiveCore.Write submit() {
        return core.submit(Encoder.transaction(List.of()));
    }

    private void advance(LiveChange.Builder... changes) {
        var response = LiveResponse.newBuilder();
        for (var change : changes) response.addChanges(change);
        response.getAdvanceBuilder().setIncarnation(INCARNATION).setBasisT(++t);
        core.receive(response.build());
    }

    private void breakDuringAnUpdate(LiveChange.Builder lost) {
        core.receive(LiveResponse.newBuilder().addChanges(lost).build());
        core.disconnect(Failure.unreachable("test"), true);
        core.connect(sent::add);
    }

    private static LiveChange.Builder insert(int n) {
        return LiveChange.newBuilder().setId(1).addSplices(Splice.newBuilder().setInserted(1))
            .setRows(chunk(List.of(List.of(new byte[] {(byte) n}))));
    }

    private static LiveOutcome.Builder outcome(LiveCore.Write write) {
        return LiveOutcome.newBuilder().setTxId(Encoder.bytes(write.id));
    }

    private static ByteString error(String code) {
        var info = ErrorInfo.newBuilder().setDomain("annals").setReason(code).putMetadata("anomaly", "incorrect");
        return Status.newBuilder().setCode(3).addDetails(Any.pack(info.build())).build().toByteString();
    }

    private static String code(CompletableFuture<?> failed) {
        return failed.handle((value, thrown) -> ((AnnalsException) thrown).code()).getNow("pending");
    }

    private static Chunk facts(Collection<Fact> facts) {
        return chunk(facts.stream().<List<?>>map(fact -> List.of(fact.e(), fact.a(), fact.v())).toList());
    }

    private static Chunk chunk(List<List<?>> rows) {
        var chunk = Chunk.newBuilder().setRowCount(rows.size());
        for (int i = 0; !rows.isEmpty() && i < rows.get(0).size(); i++) {
            var column = chunk.addColumnsBuilder().getValuesBuilder();
            for (var row : rows) column.addValues(Encoder.value(row.get(i), 0));
        }
        return chunk.build();
    }

    private static List<Integer> numbers(List<Row> rows) {
        return rows.stream().map(row -> (int) row.get(0, byte[].class)[0]).toList();
    }

    private static List<Integer> minus(List<Integer> bag, List<Integer> other) {
        var rest = new ArrayList<>(bag);
        for (Integer item : other) rest.remove(item);
        return rest.stream().sorted().toList();
    }

    private static <T> Set<T> without(Set<T> set, Set<T> other) {
        var rest = new HashSet<>(set);
        rest.removeAll(other);
        return rest;
    }

    private static Set<Long> ids(Set<Fact> facts) {
        return facts.stream().map(Fact::e).collect(Collectors.toSet());
    }
}
