package annalsdb;

import static annalsdb.Checks.equal;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Tests that open streams do not block other calls. An argument selects the slow test of abandoned results. */
final class OpenStreamsTest {
    private static final String NAMES = "[:find ?n :where [_ :user/name ?n]]";
    private static final int ROWS = 200;
    /** A result is larger than all buffers between its query and the client. */
    private static final int ROW_BYTES = 60_000;

    public static void main(String[] args) throws IOException {
        // The timeout is shorter than the 30 s after which a server ends a stalled stream.
        try (var server = TestServer.start(); var client = Annals.connect(server.profile(), Duration.ofSeconds(15))) {
            var db = client.createDatabase("users");
            db.transact(List.of(Annals.attribute("user/name", "string"), Annals.attribute("user/bio", "string")));
            if (args.length == 0) subscriptionsBlockNothing(db);
            else abandonedResultsBlockNothingAndStayReadable(db, Integer.parseInt(args[0]));
        }
    }

    private static void subscriptionsBlockNothing(Database db) {
        var subscriptions = Stream.generate(() -> db.subscribe(NAMES)).limit(1000).toList();
        subscriptions.forEach(subscription -> equal(subscription.next().rows().size(), 0));
        db.transact(List.of(Map.of("user/name", "ann")));
        equal(db.query(NAMES).stream().count(), 1L);
        for (var subscription : subscriptions) {
            equal(subscription.poll(Duration.ofSeconds(15)).orElseThrow().rows().size(), 1);
            subscription.close();
        }
    }

    private static void abandonedResultsBlockNothingAndStayReadable(Database db, int count) {
        var bios = IntStream.range(0, ROWS).mapToObj(n -> n + "x".repeat(ROW_BYTES)).toList();
        db.pipeline(bios.stream().map(bio -> List.of(Map.of("user/bio", bio))).toList(), report -> {});
        var oldest = db.datoms(Index.AEVT, Annals.kw("user/bio"));
        for (int i = 0; i < count; i++) db.datoms(Index.AEVT, Annals.kw("user/bio"));
        db.transact(List.of(Map.of("user/name", "bob", "user/bio", "later")));
        equal(db.query(NAMES).stream().count(), 1L);
        equal(oldest.as(Datom.class).map(Datom::v).toList().equals(bios), true);
    }
}
