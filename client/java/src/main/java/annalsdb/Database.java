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
import annalsdb.internal.LiveResponse;
import annalsdb.internal.LogRequest;
import annalsdb.internal.PullRequest;
import annalsdb.internal.PullResponse;
import annalsdb.internal.QueryInput;
import annalsdb.internal.QueryRequest;
import annalsdb.internal.ReadLevel;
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
import annalsdb.internal.View;
import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.function.Consumer;

/**
 * An immutable, thread-safe view of one database. Every read includes at least what its {@link Client} has already
 * written or read. An entity is given as an id, a {@link Keyword} or a {@link Lookup}.
 */
public final class Database {
    /** The time limit is the longest that a server runs one stream. A longer result continues on another. */
    private static final StreamOptions OPTIONS = StreamOptions.newBuilder()
        .setTimeoutMs(3_600_000).setRowFormat(Decoder.ROW_FORMAT).setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build();

    private final Client client;
    private final DatabaseValue view;
    private final Duration timeout;

    Database(Client client, DatabaseValue view, Duration timeout) {
        this.client = client;
        this.view = view;
        this.timeout = timeout;
    }

    /** Returns the name of the database. */
    public String name() {
        return view.getName();
    }

    /** Returns the database as it was at a t or transaction id. */
    public Database asOf(long t) {
        return viewed(view.getView().toBuilder().setAsOf(point(t)));
    }

    /** Returns the database as it was at an instant. */
    public Database asOf(Instant instant) {
        return viewed(view.getView().toBuilder().setAsOf(point(instant)));
    }

    /** Returns a view of the facts added after a t or transaction id. */
    public Database since(long t) {
        return viewed(view.getView().toBuilder().setSince(point(t)));
    }

    /** Returns a view of the facts added after an instant. */
    public Database since(Instant instant) {
        return viewed(view.getView().toBuilder().setSince(point(instant)));
    }

    /** Returns a view of all assertions and retractions. */
    public Database history() {
        return viewed(view.getView().toBuilder().setHistory(true));
    }

    /** Returns the same view with another limit on each wait for a response or for rows. */
    public Database withTimeout(Duration timeout) {
        return new Database(client, view, timeout);
    }

    /** Makes later reads include every transaction that any client has committed so far, and returns the latest t. */
    public long sync() {
        var request = SyncRequest.newBuilder().setDatabase(name()).build();
        var response = call("DatabaseService/Sync", SyncResponse.getDefaultInstance(), Map.of()).unary(request);
        client.observe(name(), response.getIncarnation(), response.getT());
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
        var request = TransactRequest.newBuilder().setDatabase(name()).setTxId(Encoder.bytes(id))
            .setData(Encoder.transaction(forms)).setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build();
        var sources = Map.of("tx_data", request.getData().getEdn());
        var call = call("TransactService/Transact", TransactResponse.getDefaultInstance(), sources);
        try {
            return committed(call.unary(request));
        } catch (AnnalsException e) {
            throw Pipeline.outcome(e, call, id);
        }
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
        observe(response.getIncarnation(), response.getBasisT());
        value.clearSeenIncarnation().setIncarnation(response.getIncarnation())
            .setReadLevel(ReadLevel.newBuilder().setExactlyT(response.getBasisT()));
        return new Speculation(new Database(client, value.build(), timeout), Decoder.report(response.getReports(last)));
    }

    /** Runs a query. The arguments are the inputs other than {@code $}: values, {@link Edn} for rules, or databases. */
    public Rows query(String query, Object... args) {
        var request = queryRequest(query, args);
        // The header describes the first database of the query, which may be one of the inputs.
        boolean own =
            request.getInputsList().stream().noneMatch(in -> in.hasDatabase() || in.getEdn().contains("#annals/db"));
        return read(ReadRequest.newBuilder().setQuery(request), sources(request), own);
    }

    /** Returns the plan of a query as text. */
    public String explain(String query, Object... args) {
        var request = queryRequest(query, args);
        return call("QueryService/Explain", ExplainResponse.getDefaultInstance(), sources(request))
            .unary(ExplainRequest.newBuilder().setQuery(request).build()).getText();
    }

    /**
     * Returns the attributes of an entity that a pattern selects. The map is empty if the pattern finds nothing. Its
     * keys are strings, unless the pattern renames one with {@code :as} to another type.
     */
    public Map<Object, Object> pull(String pattern, Object entity) {
        var request = PullRequest.newBuilder().setDatabase(value()).setPattern(Encoder.text(pattern))
            .addEntityRefs(Encoder.entity(entity)).setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build();
        var response =
            call("QueryService/Pull", PullResponse.getDefaultInstance(), Map.of("pattern", pattern)).unary(request);
        observe(response.getIncarnation(), response.getBasisT());
        return Decoder.entity(response.getValues(0));
    }

    /** Pulls into a record. See {@link Attribute} for how its components are matched. */
    public <T extends Record> Optional<T> pull(String pattern, Object entity, Class<T> type) {
        return Optional.of(pull(pattern, entity)).filter(map -> !map.isEmpty()).map(map -> Mapper.as(map, type));
    }

    /** Returns all attributes of an entity. The map is empty if there is no such entity. */
    public Map<Object, Object> entity(Object entity) {
        var request = EntityRequest.newBuilder().setDatabase(value()).addEntityRefs(Encoder.entity(entity))
            .setAnswerBytes(Pool.MAX_MESSAGE_BYTES).build();
        var response = call("QueryService/Entity", EntityResponse.getDefaultInstance(), Map.of()).unary(request);
        observe(response.getIncarnation(), response.getBasisT());
        return Decoder.entity(response.getValues(0));
    }

    /** Returns the datoms of an index that start with the components. The rows fit {@link Datom}. */
    public Rows datoms(Index index, Object... components) {
        return scan(index, DatomsMode.DATOMS_MODE_DATOMS, components);
    }

    /** Returns the datoms of an indexed attribute from start up to but excluding end. A null bound is open. */
    public Rows indexRange(String attribute, Object start, Object end) {
        return scan(Index.AVET, DatomsMode.DATOMS_MODE_RANGE, new Keyword(attribute), start, end);
    }

    /** Returns the datoms of the transactions from a t on. The rows fit {@link LogEntry}. */
    public Rows log(long start) {
        return log(LogRequest.newBuilder().setStart(point(start)));
    }

    /** Returns the datoms of the transactions from start up to but excluding end. */
    public Rows log(long start, long end) {
        return log(LogRequest.newBuilder().setStart(point(start)).setEnd(point(end)));
    }

    /** Returns the datoms of the transactions from start up to but excluding end. */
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

    /** Returns every transaction after a t, and then the new ones as they are committed. */
    public Transactions follow(long afterT) {
        if (afterT < 0) throw Failure.invalid("afterT is " + afterT + ", but must be at least 0");
        return follow(FollowRequest.newBuilder().setAfterT(afterT));
    }

    private LiveSession live(Duration minInterval, boolean exclusive) {
        var call = call("LiveService/Live", LiveResponse.getDefaultInstance(), Map.of());
        return new LiveSession(this, call, new LiveCore(this, minInterval, timeout, exclusive, call::cancel));
    }

    private Transactions follow(FollowRequest.Builder request) {
        var call = call("LiveService/Follow", FollowResponse.getDefaultInstance(), Map.of());
        return new Transactions(this, call, request.setDatabase(value()).setRowFormat(Decoder.ROW_FORMAT));
    }

    Report committed(TransactResponse response) {
        observe(response.getReport().getIncarnation(), response.getReport().getT());
        return Decoder.report(response.getReport());
    }

    private Rows log(LogRequest.Builder request) {
        return read(ReadRequest.newBuilder().setLog(request.setDatabase(value()).setOptions(OPTIONS)), Map.of(), true);
    }

    private Rows scan(Index index, DatomsMode mode, Object... components) {
        var request = DatomsRequest.newBuilder().setDatabase(value()).setOptions(OPTIONS)
            .setIndex(IndexKind.valueOf("INDEX_KIND_" + index)).setMode(mode);
        for (Object component : components) request.addComponentValues(Encoder.value(component, 0));
        return read(ReadRequest.newBuilder().setDatoms(request), Map.of(), true);
    }

    private Rows read(ReadRequest.Builder request, Map<String, String> sources, boolean observe) {
        var rows = new Rows(call("QueryService/Read", ReadResponse.getDefaultInstance(), sources), request);
        if (observe) observe(rows.header.getIncarnation(), rows.t());
        return rows;
    }

    private QueryRequest queryRequest(String query, Object[] args) {
        return QueryRequest.newBuilder().setDatabase(value()).setQuery(Encoder.text(query)).setOptions(OPTIONS)
            .addAllInputs(inputs(args)).build();
    }

    static List<QueryInput> inputs(Object[] args) {
        var inputs = new ArrayList<QueryInput>();
        for (Object arg : args) {
            var input = QueryInput.newBuilder();
            if (arg instanceof Database other) input.setDatabase(other.value());
            else if (arg instanceof Edn edn) input.setEdn(Encoder.text(edn.text()));
            else input.setValue(Encoder.value(arg, 0));
            inputs.add(input.build());
        }
        return inputs;
    }

    private static Map<String, String> sources(QueryRequest request) {
        return sources(request.getQuery(), request.getInputsList());
    }

    static Map<String, String> sources(String query, List<QueryInput> inputs) {
        var sources = new HashMap<>(Map.of("query", query));
        for (int i = 0; i < inputs.size(); i++) sources.put("inputs[" + i + "]", inputs.get(i).getEdn());
        return sources;
    }

    /** Selects the view at a basis that includes what the client has written or read. */
    DatabaseValue value() {
        var seen = client.observed(name());
        if (seen == null || view.getSpeculatedCount() > 0) return view;
        var level = ReadLevel.newBuilder().setAtLeastT(seen.t());
        return view.toBuilder().setSeenIncarnation(seen.incarnation()).setReadLevel(level).build();
    }

    /** Selects the view in one incarnation, at a basis that includes a t and what the client has written or read. */
    DatabaseValue resumed(ByteString incarnation, long t) {
        var latest = value();
        long seen = latest.getSeenIncarnation().equals(incarnation) ? latest.getReadLevel().getAtLeastT() : 0;
        return view.toBuilder().setIncarnation(incarnation)
            .setReadLevel(ReadLevel.newBuilder().setAtLeastT(Math.max(t, seen))).build();
    }

    /** Records the basis of a read, unless nobody has committed it. */
    void observe(ByteString incarnation, long t) {
        if (view.getSpeculatedCount() == 0) client.observe(name(), incarnation, t);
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
        return call;
    }

    private Database viewed(View.Builder changed) {
        return new Database(client, view.toBuilder().setView(changed).build(), timeout);
    }

    private static TimePoint point(long t) {
        return TimePoint.newBuilder().setTOrTx(t).build();
    }

    private static TimePoint point(Instant instant) {
        return TimePoint.newBuilder().setInstantMs(instant.toEpochMilli()).build();
    }
}
