import annalsdb.Annals;
import annalsdb.Profile;
import annalsdb.internal.ReadChunkRequest;
import annalsdb.internal.ReadChunkResponse;
import com.zaxxer.hikari.HikariDataSource;
import io.grpc.CallOptions;
import io.grpc.Grpc;
import io.grpc.MethodDescriptor;
import io.grpc.TlsChannelCredentials;
import io.grpc.protobuf.ProtoUtils;
import java.io.IOException;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.function.BiFunction;
import java.util.stream.IntStream;

/** Measures the Java client next to a bare gRPC call and JDBC. Started by {@code run}, with ROWS and CALLS. */
final class Bench {
    private static final String DATABASE = "bench";
    private static final String SCAN = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]";
    private static final String POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]";
    private static final String SELECT = "select s from bench where n = ?";
    private static final int CONCURRENCY = 16;

    /** The JIT compiler needs tens of thousands of calls. */
    private static final int POINT_WARM_UPS = 15;
    private static final int WARM_UPS = 2;
    private static final int RUNS = 7;

    /** {@code run} returns its number of results. */
    record Work(String name, Callable<Integer> run) {}

    record Sample(long n, String s, Instant at) {}

    record Run(long nanos, long cpuNanos) {}

    interface Point {
        String query(long n) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        int rows = Integer.parseInt(args[0]), calls = Integer.parseInt(args[1]);
        String url = "jdbc:" + System.getenv("POSTGRES_URL");
        try (var client = Annals.connect(); var postgres = DriverManager.getConnection(url)) {
            var db = client.database(DATABASE);
            var scan = postgres.prepareStatement("select n, s, at from bench");
            compare(rows, WARM_UPS,
                new Work("scan, annals", () -> db.query(SCAN).as(Sample.class).toList().size()),
                new Work("scan, JDBC", () -> {
                    var all = new ArrayList<Sample>();
                    try (var row = scan.executeQuery()) {
                        while (row.next()) {
                            all.add(new Sample(row.getLong(1), row.getString(2), row.getTimestamp(3).toInstant()));
                        }
                    }
                    return all.size();
                }));
            Point annals = n -> db.query(POINT, n).as(String.class).toList().get(0), bare = bare(Profile.find());
            var select = postgres.prepareStatement(SELECT);
            compare(calls, POINT_WARM_UPS,
                new Work("point query, annals", points(rows, 0, 1, calls, annals)),
                new Work("point query, bare gRPC", points(rows, 0, 1, calls, bare)),
                new Work("point query, JDBC", points(rows, 0, 1, calls, n -> select(select, n))));
            compareThreads(rows, calls, url, annals, bare);
        }
    }

    private static void compareThreads(int rows, int calls, String url, Point annals, Point bare) throws Exception {
        var threads = Executors.newFixedThreadPool(CONCURRENCY);
        BiFunction<String, Point, Work> work = (name, point) -> new Work(CONCURRENCY + " threads, " + name, () -> {
            var shares = IntStream.range(0, CONCURRENCY).mapToObj(i -> points(rows, i, CONCURRENCY, calls, point));
            int found = 0;
            for (var share : threads.invokeAll(shares.toList())) found += share.get();
            return found;
        });
        try (var pool = new HikariDataSource()) {
            pool.setJdbcUrl(url);
            pool.setMaximumPoolSize(CONCURRENCY);
            compare(calls, POINT_WARM_UPS, work.apply("annals", annals), work.apply("bare gRPC", bare),
                work.apply("JDBC", n -> {
                    try (var connection = pool.getConnection(); var select = connection.prepareStatement(SELECT)) {
                        return select(select, n);
                    }
                }));
        } finally {
            threads.shutdown();
        }
    }

    private static String select(PreparedStatement select, long n) throws SQLException {
        select.setLong(1, n);
        try (var result = select.executeQuery()) {
            return result.next() ? result.getString(1) : null;
        }
    }

    private static Point bare(Profile profile) throws IOException {
        var credentials = TlsChannelCredentials.newBuilder()
            .trustManager(profile.ca().toFile()).keyManager(profile.cert().toFile(), profile.key().toFile()).build();
        var channel = Grpc.newChannelBuilder(profile.endpoints().get(0), credentials).build();
        var method = MethodDescriptor.newBuilder(
                ProtoUtils.marshaller(ReadChunkRequest.getDefaultInstance()),
                    ProtoUtils.marshaller(ReadChunkResponse.getDefaultInstance()))
            .setType(MethodDescriptor.MethodType.UNARY).setFullMethodName("annals.v1.QueryService/ReadChunk").build();
        return n -> {
            var request = ReadChunkRequest.newBuilder();
            request.getQueryBuilder().setQuery(POINT).getDatabaseBuilder().setName(DATABASE);
            request.getQueryBuilder().addInputsBuilder().getValueBuilder().setLongValue(n);
            var response =
                io.grpc.stub.ClientCalls.blockingUnaryCall(channel, method, CallOptions.DEFAULT, request.build());
            return response.getChunk().getColumns(0).getTexts().getData().toStringUtf8();
        };
    }

    private static Callable<Integer> points(int rows, int first, int step, int calls, Point point) {
        return () -> {
            int found = 0;
            for (int i = first; i < calls; i += step) {
                if (("row-" + i % rows).equals(point.query(i % rows))) found++;
            }
            return found;
        };
    }

    /** Runs the works in turn, and prints the median of each. */
    private static void compare(int count, int warmUps, Work... works) throws Exception {
        var runs = new Run[works.length][warmUps + RUNS];
        for (int round = 0; round < warmUps + RUNS; round++) {
            for (int i = 0; i < works.length; i++) {
                long started = System.nanoTime(), cpu = cpuNanos();
                if (works[i].run().call() != count) throw new IllegalStateException(works[i].name() + ": wrong count");
                runs[i][round] = new Run(System.nanoTime() - started, cpuNanos() - cpu);
            }
        }
        for (int i = 0; i < works.length; i++) {
            Arrays.sort(runs[i], warmUps, warmUps + RUNS, Comparator.comparingLong(Run::nanos));
            var median = runs[i][warmUps + RUNS / 2];
            System.out.printf("  %-28s%10.0f per second%10.3f us CPU%n",
                works[i].name(), count * 1e9 / median.nanos(), median.cpuNanos() / 1e3 / count);
        }
    }

    private static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }
}
