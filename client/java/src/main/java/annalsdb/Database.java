package annalsdb;

import annalsdb.internal.DatabaseValue;
import annalsdb.internal.DatomsMode;
import annalsdb.internal.DatomsRequest;
import annalsdb.internal.EntityRequest;
import annalsdb.internal.EntityResponse;
import annalsdb.internal.ExplainRequest;
import annalsdb.internal.ExplainResponse;
import annalsdb.internal.FollowRequest;
import annalsdb.internal.FollowResponse;
import annalsdb.internal.IndexKind;
import annalsdb.internal.LinearizableRead;
import annalsdb.internal.LiveResponse;
import annalsdb.internal.LogRequest;
import annalsdb.internal.PullRequest;
import annalsdb.internal.PullResponse;
import annalsdb.internal.QueryInput;
import annalsdb.internal.QueryRequest;
import annalsdb.internal.ReadRequest;
import annalsdb.internal.ReadResponse;
import annalsdb.internal.SpeculateRequest;
import annalsdb.internal.SpeculateResponse;
import annalsdb.internal.StreamOptions;
import annalsdb.internal.SyncRequest;
import annalsdb.internal.SyncResponse;
import annalsdb.internal.TimePoint;
import annalsdb.internal.TransactRequest;
import annalsdb.internal.TransactResponse;
import annalsdb.internal.TransactStreamResponse;
import annalsdb.internal.TransactionData;
import annalsdb.internal.TransactionReport;
import annalsdb.internal.View;
import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.function.Consumer;

/**
 * An immutable, thread-safe view of one database. Reads are linearizable unless it has another {@link ReadLevel}. An
 * entity is given as an id, a {@link Keyword} or a {@link Lookup}.
 */
public final class Database implements DatabaseReader {
    /** The time limit is the longest that a server runs one stream. A longer result continues on another. */
    private static final StreamOptions OPTIONS = StreamOptions.newBuilder()
        .setTimeoutMs(3_600_000).setRowFormat(Decoder.ROW_FORMAT).setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build();

    private final Client client;
    private final DatabaseValue view;
    private final Duration timeout;
    private final ReadLevel level;
    /** The basis of a read token, or null. It is untrusted, so it never enters the client's session. */
    private final Basis floor;
    /** Null unless this handle belongs to a {@link Tx}, which calls it under the attempt's lock. */
    private final TxAttempt attempt;

    Database(Client client, DatabaseValue view, Duration timeout, ReadLevel level, Basis floor, TxAttempt attempt) {
        this.client = client;
        this.view = view;
        this.timeout = timeout;
        this.level = level;
        this.floor = floor;
        this.attempt = attempt;
    }

    /** Returns the name of the database. */
    public String name() {
        return view.getName();
    }

    /** Returns the database as it was at a t or transaction id. */
    @Override
    public Database asOf(long t) {
        return viewed(view.getView().toBuilder().setAsOf(point(t)));
    }

    /** Returns the database as it was at an instant. */
    @Override
    public Database asOf(Instant instant) {
        return viewed(view.getView().toBuilder().setAsOf(point(instant)));
    }

    /** Returns a view of the facts added after a t or transaction id. */
    @Override
    public Database since(long t) {
        return viewed(view.getView().toBuilder().setSince(point(t)));
    }

    /** Returns a view of the facts added after an instant. */
    @Override
    public Database since(Instant instant) {
        return viewed(view.getView().toBuilder().setSince(point(instant)));
    }

    /** Returns a view of all assertions and retractions. */
    @Override
    public Database history() {
        return viewed(view.getView().toBuilder().setHistory(true));
    }

    /** Returns the same view with another limit on each wait for a response or for rows. */
    public Database withTimeout(Duration timeout) {
        return new Database(client, view, timeout, level, floor, attempt);
    }

    /** Returns the same view with another read level. It is cheap enough to use for a single call. */
    public Database withReadLevel(ReadLevel level) {
        return new Database(client, view, timeout, Objects.requireNonNull(level), floor, attempt);
    }

    /**
     * Returns the same view, whose reads also include the basis of a read token from any client. Null or "" is no
     * constraint, and a malformed token is {@code INVALID_ARGUMENT}.
     */
    public Database atLeast(String readToken) {
        if (readToken == null || readToken.isEmpty()) return this;
        var basis = Basis.parse(readToken, "read token");
        var required = Basis.comparable(floor, basis) ? level : ReadLevel.LINEARIZABLE;
        return new Database(client, view, timeout, required, Basis.max(floor, basis), attempt);
    }

    /**
     * Returns a token for {@link #atLeast} that covers what the client has written or read, and the token of this
     * handle. It is "" if there is nothing to cover.
     */
    public String readToken() {
        var basis = Basis.max(floor, observed());
        return basis == null ? "" : basis.token();
    }

    /** Makes later reads include every transaction that any client has committed so far, and returns the latest t. */
    public long sync() {
        long started = System.nanoTime(), covered = seenCount();
        var request = SyncRequest.newBuilder().setDatabase(name()).build();
        var response = call("DatabaseService/Sync", SyncResponse.getDefaultInstance(), Map.of()).unary(request);
        var reached = new Basis(response.getIncarnation(), response.getT(), response.getMark());
        client.seen().record(name(), reached, covered);
        client.synced(name(), started);
        return response.getT();
    }

    /**
     * Commits one transaction. A form is a map, a record, or an operation such as {@link Annals#add}. A single
     * {@link Edn} is the text of the whole transaction. After the code {@code UNKNOWN_OUTCOME}, pass the same forms and
     * the detail {@code tx-id} to {@link #transact(UUID, List)} to learn the outcome.
     */
    public Report transact(List<?> forms) {
        return transact(Pipeline.newId(), forms);
    }

    /** Commits under a chosen id. Repeating a committed transaction changes nothing and returns the original report. */
    public Report transact(UUID id, List<?> forms) {
        checkWritable();
        return commit(id, Encoder.transaction(forms));
    }

    /**
     * Installs the attributes and enumerated values whose current or former names do not exist yet. Unlike a
     * transaction of the same maps, it never undoes a schema change, so it is safe at startup. It fails with
     * {@code INVALID_ALTER_ATTRIBUTE} if an attribute differs.
     */
    public void declare(List<? extends Map<?, ?>> definitions) {
        // A composite needs its members to exist, so composites come second.
        var plain = new ArrayList<List<?>>();
        var composites = new ArrayList<List<?>>();
        for (var definition : definitions) {
            boolean isComposite = definition.keySet().stream()
                .anyMatch(key -> "db/tupleAttrs".equals(key) || Annals.kw("db/tupleAttrs").equals(key));
            (isComposite ? composites : plain).add(List.of(Annals.kw("db/declare"), definition));
        }
        if (!plain.isEmpty()) transact(plain);
        if (!composites.isEmpty()) transact(composites);
    }

    /** As {@link #runTransaction(TxFunction, Duration)}, with the timeout of this handle. */
    public <T, E extends Exception> T runTransaction(TxFunction<T, E> function) throws E {
        return runTransaction(function, timeout);
    }

    /**
     * Runs a function as a serializable transaction, and returns its result. Its writes are committed together, and
     * only if nothing that it has read has changed. Otherwise it runs again, so it should have no other effects. If it
     * throws, nothing is committed.
     *
     * <p>If the transaction conflicts with a commit that the function has made on its thread other than through its
     * {@link Tx}, it does not run again, and the error is {@code NESTED_COMMIT}. Any other such commit logs a warning.
     *
     * <p>No retry starts after the timeout; the error is then the last {@code TX_CONFLICT}. Each read and the commit
     * have the full timeout of this handle.
     */
    public <T, E extends Exception> T runTransaction(TxFunction<T, E> function, Duration timeout) throws E {
        checkWritable();
        return TxAttempt.run(this, function, timeout);
    }

    Report commit(UUID id, TransactionData data) {
        var request = TransactRequest.newBuilder().setDatabase(name()).setTxId(Encoder.bytes(id))
            .setData(data).setAnswerBytes(Pool.MAX_MESSAGE_BYTES);
        var sources = Map.of("tx_data", data.getEdn());
        var call = call("TransactService/Transact", TransactResponse.getDefaultInstance(), sources);
        call.inDoubt = outcomes().isUnknown(id);
        long covered = seenCount();
        try {
            return committed(call.unary(() -> request.setResent(call.inDoubt).build()), covered);
        } catch (AnnalsException e) {
            throw outcomes().decide(e, id, call.inDoubt);
        }
    }

    Outcomes outcomes() {
        return client.outcomes();
    }

    /**
     * Commits transactions in order, as the source produces them, and passes their reports to a consumer in the same
     * order. Up to 1,024 or 8 MiB are in flight at once.
     *
     * <p>The source is iterated on another thread, so it may be slow or endless, or wait for a report. That thread is
     * interrupted if the pipeline fails. The consumer runs on the calling thread.
     *
     * <p>An exception refers to the first transaction without a report. If that one was rejected, no later one is
     * applied. After {@code UNKNOWN_OUTCOME}, or if the consumer throws, those without a report may be committed.
     */
    public void pipeline(Iterable<? extends List<?>> transactions, Consumer<? super Report> reports) {
        checkWritable();
        var call = call("TransactService/TransactStream", TransactStreamResponse.getDefaultInstance(), Map.of());
        new Pipeline(this, call, reports).run(transactions);
    }

    /** Evaluates a transaction without writing it. The resulting view does not include later commits. */
    public Speculation speculate(List<?> forms) {
        var data = Encoder.transaction(forms);
        var value = value().toBuilder().addSpeculated(data);
        if (!value.hasWithInstantMs()) value.setWithInstantMs(System.currentTimeMillis());
        int last = value.getSpeculatedCount() - 1;
        var sources = Map.of("database.speculated[" + last + "]", data.getEdn());
        var response = call("QueryService/Speculate", SpeculateResponse.getDefaultInstance(), sources)
            .unary(SpeculateRequest.newBuilder().setDatabase(value).setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build());
        observe(new Basis(response.getIncarnation(), response.getBasisT(), response.getMark()), 0);
        value.clearSeenIncarnation().setIncarnation(response.getIncarnation()).setSeenMark(response.getMark())
            .getReadLevelBuilder().setExactlyT(response.getBasisT());
        return new Speculation(withView(value), Decoder.report(response.getReports(last)));
    }

    /** Runs a query. The arguments are the inputs other than {@code $}: values, {@link Edn} for rules, or databases. */
    @Override
    public Rows query(String query, Object... args) {
        long covered = seenCount();
        var request = queryRequest(query, args);
        // The header describes the first database of the query, which may be one of the inputs.
        boolean own =
            request.getInputsList().stream().noneMatch(in -> in.hasDatabase() || in.getEdn().contains("#annals/db"));
        return read(ReadRequest.newBuilder().setQuery(request), sources(request), own, covered);
    }

    /** Returns the plan of a query as text. */
    public String explain(String query, Object... args) {
        var request = queryRequest(query, args);
        return call("QueryService/Explain", ExplainResponse.getDefaultInstance(), sources(request))
            .unary(ExplainRequest.newBuilder().setQuery(request).build()).getText();
    }

    /**
     * Returns the attributes of an entity that a pattern selects, or null if the pattern finds nothing. The
     * keys are strings, unless the pattern renames one with {@code :as} to another type.
     */
    @Override
    public Map<Object, Object> pull(String pattern, Object entity) {
        long covered = seenCount();
        var request = PullRequest.newBuilder().setDatabase(value()).setPattern(Encoder.text(pattern))
            .addEntityRefs(Encoder.entity(entity)).setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build();
        var call = call("QueryService/Pull", PullResponse.getDefaultInstance(), Map.of("pattern", pattern));
        var response = multiplexable(call, pattern).unary(request);
        var basis = new Basis(response.getIncarnation(), response.getBasisT(), response.getMark());
        finishRead(basis, response.getTransactionToken(), covered);
        return Decoder.entity(response.getValues(0));
    }

    /** Pulls into a record. See {@link Attribute} for how its components are matched. */
    @Override
    public <T extends Record> Optional<T> pull(String pattern, Object entity, Class<T> type) {
        return Mapper.pulled(pattern, pull(pattern, entity), type);
    }

    /** Returns all attributes of an entity, or null if there is no such entity. */
    @Override
    public Map<Object, Object> entity(Object entity) {
        long covered = seenCount();
        var request = EntityRequest.newBuilder().setDatabase(value()).addEntityRefs(Encoder.entity(entity))
            .setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build();
        var call = call("QueryService/Entity", EntityResponse.getDefaultInstance(), Map.of());
        var response = multiplexable(call, "[*]").unary(request);
        var basis = new Basis(response.getIncarnation(), response.getBasisT(), response.getMark());
        finishRead(basis, response.getTransactionToken(), covered);
        var found = Decoder.entity(response.getValues(0));
        return found == null || Mapper.isBare(found) ? null : found; // the server returns that for any id
    }

    /** Returns the datoms of an index that start with the components. The rows fit {@link Datom}. */
    @Override
    public Rows datoms(Index index, Object... components) {
        return scan(index, DatomsMode.DATOMS_MODE_DATOMS, components);
    }

    /** Returns the datoms of an indexed attribute from start up to but excluding end. A null bound is open. */
    @Override
    public Rows indexRange(String attribute, Object start, Object end) {
        return scan(Index.AVET, DatomsMode.DATOMS_MODE_RANGE, new Keyword(attribute), start, end);
    }

    /** Returns the datoms of the transactions from a t on. The rows fit {@link LogEntry}. */
    @Override
    public Rows log(long start) {
        return log(LogRequest.newBuilder().setStart(point(start)));
    }

    /** Returns the datoms of the transactions from start up to but excluding end. */
    @Override
    public Rows log(long start, long end) {
        return log(LogRequest.newBuilder().setStart(point(start)).setEnd(point(end)));
    }

    /** Returns the datoms of the transactions from start up to but excluding end. */
    @Override
    public Rows log(Instant start, Instant end) {
        return log(LogRequest.newBuilder().setStart(point(start)).setEnd(point(end)));
    }

    /** Opens a live session that receives changes as soon as possible. It connects in the background. */
    public LiveSession live() {
        return live(Duration.ZERO);
    }

    /** Opens a live session whose updates are at least the interval apart, which is at most one hour. */
    public LiveSession live(Duration minInterval) {
        return live(minInterval, false);
    }

    /** Subscribes to a query in a session of its own, which closes with the subscription. */
    public Subscription<Snapshot<Row>> subscribe(String query, Object... args) {
        var session = live(Duration.ZERO, true);
        try {
            return session.subscribe(query, args);
        } catch (RuntimeException e) {
            session.close();
            throw e;
        }
    }

    /** Returns every transaction after the current basis, as it is committed. */
    public Transactions follow() {
        return follow(FollowRequest.newBuilder());
    }

    /**
     * Returns every transaction after a {@link Transaction#position} or a read token, and then the new ones as they are
     * committed. It fails with {@code DIVERGED} if a restore or a rollback has lost the position.
     */
    public Transactions follow(String position) {
        var seen = Basis.parse(position, "position");
        return follow(FollowRequest.newBuilder().setAfterT(seen.t()).setSeen(seen.position()));
    }

    /**
     * As {@link #follow(String)}, after a t. That may belong to another transaction after a restore or a rollback, so
     * store positions instead.
     */
    public Transactions follow(long afterT) {
        if (afterT < 0) throw Failure.invalid("afterT is " + afterT + ", but must be at least 0");
        var request = FollowRequest.newBuilder().setAfterT(afterT);
        return follow(floor == null ? request : request.setSeen(floor.position()));
    }

    private LiveSession live(Duration minInterval, boolean exclusive) {
        var call = call("LiveService/Live", LiveResponse.getDefaultInstance(), Map.of());
        return new LiveSession(this, call, new LiveCore(this, minInterval, timeout, exclusive, call::cancel));
    }

    private Transactions follow(FollowRequest.Builder request) {
        var call = call("LiveService/Follow", FollowResponse.getDefaultInstance(), Map.of());
        return new Transactions(this, call, request.setRowFormat(Decoder.ROW_FORMAT));
    }

    /** A commit includes the first {@code covered} bases of the client, unless it is replayed from before its call. */
    Report committed(TransactResponse response, long covered) {
        observe(Basis.of(response.getReport()), response.getReplayed() ? 0 : covered);
        return CommitScope.record(Decoder.committed(response.getReport()));
    }

    Database within(TxAttempt attempt) {
        return new Database(client, view, timeout, level, floor, attempt);
    }

    Report preview() {
        var response = call("QueryService/Speculate", SpeculateResponse.getDefaultInstance(), Map.of())
            .unary(SpeculateRequest.newBuilder().setDatabase(value()).setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build());
        attempt.advance(response.getTransactionToken());
        observe(new Basis(response.getIncarnation(), response.getBasisT(), response.getMark()), 0);
        return Decoder.report(response.getReportsCount() > 0 ? response.getReports(0)
            : TransactionReport.newBuilder().setT(response.getBasisT()).build());
    }

    private void finishRead(Basis basis, ByteString transactionToken, long covered) {
        if (attempt == null) {
            observe(basis, covered);
            return;
        }
        attempt.advance(transactionToken);
        // The writes of a transaction have the t after its snapshot.
        observe(attempt.hasWrites() ? new Basis(basis.incarnation(), basis.t() - 1, 0) : basis, 0);
    }

    private Rows log(LogRequest.Builder request) {
        long covered = seenCount();
        request.setDatabase(value()).setOptions(OPTIONS);
        return read(ReadRequest.newBuilder().setLog(request), Map.of(), true, covered);
    }

    private Rows scan(Index index, DatomsMode mode, Object... components) {
        long covered = seenCount();
        var request = DatomsRequest.newBuilder().setDatabase(value()).setOptions(OPTIONS)
            .setIndex(IndexKind.valueOf("INDEX_KIND_" + index)).setMode(mode);
        for (Object component : components) request.addComponentValues(Encoder.value(component, 0));
        return read(ReadRequest.newBuilder().setDatoms(request), Map.of(), true, covered);
    }

    private Rows read(ReadRequest.Builder request, Map<String, String> sources, boolean observe, long covered) {
        var call = call("QueryService/Read", ReadResponse.getDefaultInstance(), sources);
        if (request.hasQuery()) multiplexable(call, request.getQuery().getQuery());
        var rows = new Rows(call, request, attempt != null);
        var basis = new Basis(rows.header.getIncarnation(), rows.t(), rows.header.getMark());
        if (observe || attempt != null) finishRead(basis, rows.transactionToken, covered);
        return rows;
    }

    private QueryRequest queryRequest(String query, Object[] args) {
        return QueryRequest.newBuilder().setDatabase(value()).setQuery(Encoder.text(query)).setOptions(OPTIONS)
            .addAllInputs(inputs(args)).build();
    }

    List<QueryInput> inputs(Object[] args) {
        if (args == null) return inputs(new Object[] {null}); // Java passes a single null literal as the array
        var inputs = new ArrayList<QueryInput>();
        for (Object arg : args) {
            var input = QueryInput.newBuilder();
            if (arg instanceof DatabaseReader other) input.setDatabase(input(other));
            else if (arg instanceof Edn edn) input.setEdn(Encoder.text(edn.text()));
            else input.setValue(Encoder.value(arg, 0));
            inputs.add(input.build());
        }
        return inputs;
    }

    private DatabaseValue input(DatabaseReader reader) {
        var other = reader instanceof Tx tx ? tx.database : (Database) reader;
        if (other.attempt != attempt) {
            throw new Failure("incorrect", "INVALID_ARGUMENT", "a query cannot read inside and outside a transaction",
                "call tx.query, and pass only views of that Tx, such as tx.history()").exception();
        }
        return other.value();
    }

    private static Map<String, String> sources(QueryRequest request) {
        return sources(request.getQuery(), request.getInputsList());
    }

    static Map<String, String> sources(String query, List<QueryInput> inputs) {
        var sources = new HashMap<>(Map.of("query", query));
        for (int i = 0; i < inputs.size(); i++) sources.put("inputs[" + i + "]", inputs.get(i).getEdn());
        return sources;
    }

    /** Selects the view for a read. It may call a server. */
    private DatabaseValue value() {
        if (attempt != null) return view.toBuilder().setTransaction(attempt.state()).build();
        if (view.getSpeculatedCount() > 0) return view;
        // A request has only one level, and `max_staleness_ms` could miss the client's own writes.
        if (level.maxStaleness != null && !client.syncedWithin(name(), level.maxStaleness)) sync();
        return select(level == ReadLevel.LINEARIZABLE);
    }

    /** Selects the view at which a stream starts, without calling a server. */
    DatabaseValue liveValue() {
        return select(level != ReadLevel.SESSION);
    }

    private DatabaseValue select(boolean linearizable) {
        if (view.getSpeculatedCount() > 0) return view;
        var value = view.toBuilder();
        var seen = observed();
        if (linearizable || !Basis.comparable(floor, seen)) {
            value.getReadLevelBuilder().setLinearizable(LinearizableRead.getDefaultInstance());
            return value.build();
        }
        var basis = Objects.requireNonNullElse(Basis.max(floor, seen), new Basis(ByteString.EMPTY, 0, 0));
        value.setSeenIncarnation(basis.incarnation()).setSeenMark(basis.mark());
        value.getReadLevelBuilder().setAtLeastT(basis.t());
        return value.build();
    }

    /** Returns {@code covered} for a request that is built afterwards, and that includes the session basis. */
    long seenCount() {
        return client.seen().count();
    }

    /** Records the basis of a read, unless it is speculative. See {@link Observations#record}. */
    void observe(Basis basis, long covered) {
        if (view.getSpeculatedCount() == 0) client.seen().record(name(), basis, covered);
    }

    /** Records the state that an error depends on. */
    void observe(Failure failure) {
        Basis.tryParse(failure.details().getOrDefault("read_token", ""))
            .ifPresent(basis -> client.seen().record(name(), basis, 0));
    }

    /** Returns the session basis, or null. */
    Basis observed() {
        return client.seen().newest(name());
    }

    void checkWritable() {
        if (view.hasView() || view.getSpeculatedCount() > 0) {
            throw new Failure("incorrect", "INVALID_VIEW", "cannot commit to a past or speculative view",
                "use the value that Client.database returns").exception();
        }
    }

    private <R extends Message> Call<R> call(String method, R prototype, Map<String, String> sources) {
        var call = new Call<>(client.pool, timeout, method, prototype);
        call.sources = sources;
        call.onFailure = this::observe;
        if (client.routesByDatabase) call.lease.database = name();
        return call;
    }

    private <R extends Message> Call<R> multiplexable(Call<R> read, String text) {
        if (client.multiplexes) read.text = text;
        return read;
    }

    private Database viewed(View.Builder changed) {
        return withView(view.toBuilder().setView(changed));
    }

    private Database withView(DatabaseValue.Builder changed) {
        return new Database(client, changed.build(), timeout, level, floor, attempt);
    }

    private static TimePoint point(long t) {
        return TimePoint.newBuilder().setTOrTx(t).build();
    }

    private static TimePoint point(Instant instant) {
        return TimePoint.newBuilder().setInstantMs(instant.toEpochMilli()).build();
    }
}
