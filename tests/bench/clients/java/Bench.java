import annalsdb.Annals;
import annalsdb.Attribute;
import annalsdb.Database;
import annalsdb.Profile;
import annalsdb.internal.ReadChunkRequest;
import annalsdb.internal.ReadChunkResponse;
import io.grpc.CallOptions;
import io.grpc.Grpc;
import io.grpc.MethodDescriptor;
import io.grpc.TlsChannelCredentials;
import io.grpc.protobuf.ProtoUtils;
import java.io.IOException;
import java.sql.Connection;
import java.sql.DriverManager;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.stream.IntStream;

/** Measures the Java client next to bare gRPC calls and JDBC. Arguments: JDBC_URL ROWS CALLS. */
final class Bench {
    private static final String DATABASE = "bench-java";
    private static final String SCAN = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]";
    private static final String POINT = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]";

    record Sample(@Attribute("row/n") long n, @Attribute("row/s") String s, @Attribute("row/at") Instant at) {}

    interface Point {
        String query(long n) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        int rows = Integer.parseInt(args[1]), calls = Integer.parseInt(args[2]);
        try (var client = Annals.connect(); var postgres = DriverManager.getConnection(args[0])) {
            var db = client.createDatabase(DATABASE);
            load(db, postgres, rows);
            measure("scan, annals", rows, () -> db.query(SCAN).as(Sample.class).toList().size());
            measure("scan, JDBC", rows, () -> {
                var all = new ArrayList<Sample>();
                try (var result = postgres.createStatement().executeQuery("select n, s, at from bench")) {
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
            client.deleteDatabase(DATABASE);
        }
    }

    private static void load(Database db, Connection postgres, int rows) throws Exception {
        db.transact(List.of(Annals.attribute("row/n", "long", Annals.UNIQUE_IDENTITY),
            Annals.attribute("row/s", "string"), Annals.attribute("row/at", "instant")));
        for (int start = 0; start < rows; start += 5000) {
            db.transact(IntStream.range(start, Math.min(rows, start + 5000))
                .mapToObj(n -> new Sample(n, "row-" + n, Instant.ofEpochSecond(1_700_000_000L + n))).toList());
        }
        postgres.createStatement()
            .execute("create temporary table bench (n bigint primary key, s text, at timestamptz)");
        var insert = postgres.prepareStatement(
            "insert into bench select n, 'row-' || n, to_timestamp(1700000000 + n) from generate_series(0, ?) n");
        insert.setInt(1, rows - 1);
        insert.execute();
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

    /** Prints the rate of the median of five runs. */
    private static void measure(String name, int expected, Callable<Integer> run) throws Exception {
        var nanos = new long[5];
        for (int i = 0; i < nanos.length; i++) {
            long started = System.nanoTime();
            if (run.call() != expected) throw new IllegalStateException(name + ": wrong number of results");
            nanos[i] = System.nanoTime() - started;
        }
        Arrays.sort(nanos);
        System.out.printf("%-24s %12.0f per second%n", name, expected * 1e9 / nanos[2]);
    }
}
