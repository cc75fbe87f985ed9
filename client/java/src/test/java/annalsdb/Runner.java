package annalsdb;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Iterator;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Executes the requests of the conformance suite in tests/clients/conformance. */
final class Runner {
    private Client client;
    private final LiveRunner live = new LiveRunner();
    private final LoadRunner load = new LoadRunner();
    private Supplier<Client> connect;
    private Iterator<Row> open;
    private List<CompletableFuture<String>> started;
    private long count;
    private long sum;

    public static void main(String[] args) throws IOException {
        Gson json = new GsonBuilder().serializeNulls().create();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        var runner = new Runner();
        for (String line; (line = input.readLine()) != null; ) {
            Object response;
            try {
                response = Collections.singletonMap("ok", runner.execute(json.fromJson(line, Map.class)));
            } catch (AnnalsException e) {
                response = Map.of("error", Map.of("kind", e.kind(), "code", e.code(), "hint", e.hint().orElse(""),
                    "where", e.where(), "request_id", e.requestId().orElse(""), "text", e.getMessage()));
            }
            output.println(json.toJson(response));
        }
        runner.load.close();
        if (runner.client != null) runner.client.close();
    }

    private Object execute(Map<?, ?> q) {
        String name = (String) q.get("db"), query = (String) q.get("query");
        switch ((String) q.get("op")) {
            case "connect" -> {
                live.close();
                load.close();
                if (client != null) client.close();
                connect = () -> connect(q);
                client = connect.get();
            }
            case "run_transaction" -> {
                return runTransaction(q);
            }
            case "read_token" -> {
                String token = client.database(name).readToken();
                return token.isEmpty() ? null : Basis.parse(token, "read token").t();
            }
            case "whoami" -> {
                return identity(client.whoami());
            }
            case "create" -> client.createDatabase(name, Stream.of(CreateOption.values()).filter(option ->
                option == CreateOption.NO_HISTORY ? Boolean.FALSE.equals(q.get("keep_history"))
                    : Boolean.TRUE.equals(q.get(option.name().toLowerCase(Locale.ROOT)))).toArray(CreateOption[]::new));
            case "delete" -> client.deleteDatabase(name);
            case "open" -> {
                open = view(q).query(query, list(q.get("args")).toArray()).iterator();
                count = sum = 0;
            }
            case "start" -> started = Stream.generate(() -> start(view(q), q)).limit(number(q.get("count"))).toList();
            case "finish" -> {
                return started.stream().collect(Collectors.groupingBy(CompletableFuture::join, Collectors.counting()));
            }
            case "take" -> {
                for (long end = count + number(q.get("count")); count < end && open.hasNext(); count++) {
                    sum += open.next().longValue(0);
                }
                return Map.of("count", count, "sum", Long.toString(sum));
            }
            case "live", "subscribe", "unsubscribe", "submit", "follow", "next" -> {
                return live.execute(view(q), q);
            }
            case "load", "load_counts", "watch", "watch_counts" -> {
                return load.execute(connect, q);
            }
            case "list" -> {
                return client.listDatabases();
            }
            default -> {
                return execute(view(q), q);
            }
        }
        return null;
    }

    private static Client connect(Map<?, ?> q) {
        var profile = q.get("profile") instanceof String file ? Profile.load(Path.of(file)) : Profile.find();
        var timeout = Duration.ofMillis(number(q.get("timeout_ms")));
        var key = q.get("access_key_file") instanceof String file ? AccessKey.from(() -> read(file))
            : q.get("access_key") instanceof String text ? AccessKey.of(text) : null;
        var client = key == null ? Annals.connect(profile, timeout) : Annals.connect(profile, timeout, key);
        if ("session".equals(q.get("read_level"))) client = client.withReadLevel(ReadLevel.SESSION);
        return Boolean.TRUE.equals(q.get("route_by_database")) ? client.withRoutingByDatabase() : client;
    }

    private Object runTransaction(Map<?, ?> q) {
        var runs = new AtomicInteger();
        try {
            view(q).runTransaction(tx -> {
                boolean isFirstRun = runs.incrementAndGet() == 1;
                for (Object step : (List<?>) q.get("steps")) executeStep(tx, (Map<?, ?>) step, isFirstRun);
                if (Boolean.TRUE.equals(q.get("abort"))) throw new IOException("roll back");
                return null;
            });
        } catch (IOException aborted) {
            // The request has asked for this.
        }
        return Map.of("runs", runs.get());
    }

    private void executeStep(Tx tx, Map<?, ?> step, boolean isFirstRun) {
        if ("outer".equals(step.get("via"))) {
            execute(step);
        } else if ("rival".equals(step.get("via"))) {
            if (isFirstRun) CompletableFuture.runAsync(() -> execute(step), call -> new Thread(call).start()).join();
        } else if (step.get("query") instanceof String query) {
            tx.query(query, list(step.get("args")).toArray());
        } else {
            tx.transact(list(step.get("data")));
        }
    }

    private static CompletableFuture<String> start(Database db, Map<?, ?> q) {
        var request = new HashMap<Object, Object>(q);
        request.put("op", q.containsKey("query") ? "query" : "transact");
        return CompletableFuture.supplyAsync(() -> execute(db, request), call -> new Thread(call).start())
            .handle((result, error) -> error == null ? "ok" : ((AnnalsException) error.getCause()).code());
    }

    private static String read(String file) {
        try {
            return Files.readString(Path.of(file));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static Object identity(Identity me) {
        var claims = new HashMap<String, String>();
        me.claims().forEach((name, value) -> claims.put(name, value.text()));
        var grants = me.grants().stream().map(g -> List.<Object>of(g.role(), g.databases(), g.hasPolicy())).toList();
        return Map.of("principal", me.principal(), "expires", me.expires().isPresent(), "claims", claims,
            "grants", grants);
    }

    private static Object execute(Database db, Map<?, ?> q) {
        return switch ((String) q.get("op")) {
            case "transact" -> report(db.transact(list(q.get("data"))));
            case "speculate" -> report(db.speculate(list(q.get("data"))).report());
            case "pipeline" -> pipeline(db, (List<?>) q.get("transactions"), Boolean.TRUE.equals(q.get("lockstep")));
            case "query" -> rows(db.query((String) q.get("query"), list(q.get("args")).toArray()));
            case "explain" -> db.explain((String) q.get("query"), list(q.get("args")).toArray());
            case "fill" -> ModelRunner.fill(db, q);
            case "pull" -> json(db.pull((String) q.get("pattern"), value(q.get("entity"))));
            case "entity" -> json(db.entity(value(q.get("entity"))));
            case "datoms" -> rows(db.datoms(Index.valueOf(((String) q.get("index")).toUpperCase(Locale.ROOT)),
                list(q.get("components")).toArray()));
            case "index_range" ->
                rows(db.indexRange((String) q.get("attribute"), value(q.get("start")), value(q.get("end"))));
            case "log" -> rows(q.get("end") == null ? db.log(number(q.get("start")))
                : db.log(number(q.get("start")), number(q.get("end"))));
            default -> throw new IllegalArgumentException("unknown operation " + q.get("op"));
        };
    }

    private static List<Long> pipeline(Database db, List<?> transactions, boolean lockstep) {
        var ts = new ArrayList<Long>();
        var turn = new Semaphore(lockstep ? 1 : transactions.size() + 1);
        var rest = transactions.iterator();
        var source = Stream.<List<?>>generate(() -> {
            turn.acquireUninterruptibly();
            return rest.hasNext() ? list(rest.next()) : null;
        }).takeWhile(Objects::nonNull);
        Iterable<List<?>> once = source::iterator;
        db.pipeline(once, report -> {
            ts.add(report.t());
            turn.release();
        });
        return ts;
    }

    private Database view(Map<?, ?> q) {
        var db = client.database((String) q.get("db"));
        if (q.get("timeout_ms") != null) db = db.withTimeout(Duration.ofMillis(number(q.get("timeout_ms"))));
        if (q.get("with") instanceof List<?> transactions) {
            for (Object data : transactions) db = db.speculate(list(data)).database();
        }
        if (value(q.get("as_of")) instanceof Long t) db = db.asOf(t);
        if (value(q.get("as_of")) instanceof Instant instant) db = db.asOf(instant);
        if (value(q.get("since")) instanceof Long t) db = db.since(t);
        if (value(q.get("since")) instanceof Instant instant) db = db.since(instant);
        return Boolean.TRUE.equals(q.get("history")) ? db.history() : db;
    }

    static long number(Object json) {
        return json == null ? 0 : ((Number) json).longValue();
    }

    static List<?> list(Object json) {
        return json == null ? List.of() : value(json) instanceof List<?> list ? list : List.of(value(json));
    }

    static Object value(Object json) {
        if (json instanceof List<?> list) return list.stream().map(Runner::value).toList();
        if (!(json instanceof Map<?, ?> object)) return json;
        if (object.get("map") instanceof List<?> entries) {
            var map = new HashMap<Object, Object>();
            entries.stream().map(Runner::list).forEach(pair -> map.put(pair.get(0), pair.get(1)));
            return map;
        }
        String kind = (String) object.keySet().iterator().next(), text = (String) object.get(kind);
        return switch (kind) {
            case "long" -> Long.valueOf(text);
            case "bigint" -> new BigInteger(text);
            case "double" -> Double.valueOf(text);
            case "float" -> Float.valueOf(text);
            case "bigdec" -> new BigDecimal(text);
            case "instant" -> Instant.ofEpochMilli(Long.parseLong(text));
            case "uuid" -> UUID.fromString(text);
            case "uri" -> URI.create(text);
            case "bytes" -> HexFormat.of().parseHex(text);
            case "keyword" -> new Keyword(text);
            case "symbol" -> new Symbol(text);
            case "edn" -> new Edn(text);
            default -> throw new IllegalArgumentException("unknown kind of value " + kind);
        };
    }

    static Object json(Object value) {
        if (value == null || value instanceof String || value instanceof Boolean) return value;
        if (value instanceof Collection<?> items) return items.stream().map(Runner::json).toList();
        if (value instanceof Map<?, ?> map) {
            return Map.of("map",
                map.entrySet().stream().map(e -> json(Arrays.asList(e.getKey(), e.getValue()))).toList());
        }
        if (value instanceof Tagged v) return Map.of("tagged", Arrays.asList(v.tag(), json(v.value())));
        if (value instanceof Instant v) return Map.of("instant", Long.toString(v.toEpochMilli()));
        if (value instanceof byte[] v) return Map.of("bytes", HexFormat.of().formatHex(v));
        if (value instanceof Keyword v) return Map.of("keyword", v.name());
        if (value instanceof Symbol v) return Map.of("symbol", v.name());
        if (value instanceof Edn v) return Map.of("edn", v.text());
        if (value instanceof BigInteger) return Map.of("bigint", value.toString());
        if (value instanceof BigDecimal) return Map.of("bigdec", value.toString());
        return Map.of(value.getClass().getSimpleName().toLowerCase(Locale.ROOT), value.toString());
    }

    private static Object rows(Rows rows) {
        return rows.stream().map(row -> json(row.toList())).toList();
    }

    private static Object report(Report report) {
        var tempIds = new HashMap<String, String>();
        report.tempIds().forEach((name, id) -> tempIds.put(name, id.toString()));
        return Map.of("t", report.t(), "tx", "" + report.tx(), "instant", "" + report.instant().toEpochMilli(),
            "tempids", tempIds);
    }
}
