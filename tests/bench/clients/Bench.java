import annalsdb.Annals;
import annalsdb.Profile;
import annalsdb.internal.ReadChunkRequest;
import annalsdb.internal.ReadChunkResponse;
import io.grpc.CallOptions;
import io.grpc.Grpc;
import io.grpc.MethodDescriptor;
import io.grpc.TlsChannelCredentials;
import io.grpc.protobuf.ProtoUtils;
import java.io.IOException;
import java.sql.DriverManager;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.concurrent.Callable;

/** Measures the Java client next to a bare gRPC call and JDBC. Started by {@code run}, with ROWS and CALLS. */
final class Bench {
    private static final String DATABASE = "bench";
    private static final String SCAN = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]";
    private static final String POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]";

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
            measure("scan, annals", rows, () -> db.query(SCAN).as(Sample.class).toList().size());
            var scan = postgres.prepareStatement("select n, s, at from bench");
            measure("scan, JDBC", rows, () -> {
                var all = new ArrayList<Sample>();
                try (var result = scan.executeQuery()) {
                    while (result.next()) {
                        all.add(new Sample(result.getLong(1), result.getString(2), result.getTimestamp(3).toInstant()));
                    }
                }
                return all.size();
            });
            points("point query, annals", rows, calls, n -> db.query(POINT, n).as(String.class).toList().get(0));
            points("point query, bare gRPC", rows, calls, bare(Profile.find()));
            var select = postgres.prepareStatement("select s from bench where n = ?");
            points("point query, JDBC", rows, calls, n -> {
                select.setLong(1, n);
                try (var result = select.executeQuery()) {
                    return result.next() ? result.getString(1) : null;
                }
            });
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

    private static void points(String name, int rows, int calls, Point point) throws Exception {
        measure(name, calls, () -> {
            int found = 0;
            for (int i = 0; i < calls; i++) {
                if (("row-" + i % rows).equals(point.query(i % rows))) found++;
            }
            return found;
        });
    }

    /** Prints the median of five runs after a warm-up run. The work returns its number of results. */
    private static void measure(String name, int count, Callable<Integer> work) throws Exception {
        var runs = new ArrayList<Run>();
        while (runs.size() < 6) {
            long started = System.nanoTime(), cpu = cpuNanos();
            if (work.call() != count) throw new IllegalStateException(name + ": wrong number of results");
            runs.add(new Run(System.nanoTime() - started, cpuNanos() - cpu));
        }
        var median = runs.stream().skip(1).sorted(Comparator.comparingLong(Run::nanos)).toList().get(2);
        System.out.printf("  %-28s%10.0f per second%10.3f us CPU%n",
            name, count * 1e9 / median.nanos(), median.cpuNanos() / 1e3 / count);
    }

    private static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }
}
