package annalsdb;

import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import annalsdb.LiveSession.State;
import annalsdb.internal.FollowRequest;
import annalsdb.internal.FollowResponse;
import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;

/** Tests against a server what the conformance suite cannot express: threads, listeners, views and closing. */
final class LiveSessionTest {
    private static final Duration LIMIT = Duration.ofSeconds(60);
    private static final String ITEMS = "[:find ?code ?stock :where [?i :item/code ?code] [?i :item/stock ?stock]]";
    private static final String TOTAL = "[:find (sum ?stock) :with ?i :where [?i :item/stock ?stock]]";
    private static final String STOCK =
        "[:find ?stock :in $ ?code :where [?i :item/code ?code] [?i :item/stock ?stock]]";

    private record Item(@Attribute("item/code") String code, @Attribute("item/stock") long stock) {}

    public static void main(String[] args) throws Exception {
        CompletableFuture.delayedExecutor(3, TimeUnit.MINUTES).execute(Thread.currentThread()::interrupt);
        try (var server = TestServer.start(); var client = Annals.connect(server.profile())) {
            var shop = client.createDatabase("shop");
            shop.transact(List.of(Annals.attribute("item/code", "string", Annals.UNIQUE_IDENTITY),
                Annals.attribute("item/stock", "long")));
            shop.transact(List.of(new Item("a", 1)));
            concurrentWritersSeeOneBasis(shop);
            listenersShareAnExecutor(shop);
            submittedTransactionsKeepTheirOrder(shop);
            closingEndsIteration(shop);
            aSilentStreamIsReplaced(client, shop);
            closingTheClientEndsItsSessions(Annals.connect(server.profile()));
        }
        anUnreachableServerIsReported();
    }

    private static void concurrentWritersSeeOneBasis(Database shop) throws Exception {
        var threads = Executors.newFixedThreadPool(4);
        try (var live = shop.live()) {
            var items = live.subscribe(ITEMS);
            var total = live.subscribe(TOTAL);
            var writers = IntStream.range(0, 4).mapToObj(seed -> threads.submit(() -> {
                var random = new Random(seed);
                for (int step = 0; step < 20; step++) {
                    var item = new Item(seed + "-" + random.nextInt(5), random.nextInt(100));
                    live.transact(List.of(item));
                    var view = live.view(items, total);
                    var rows = view.get(items).rows();
                    equal(rows.stream().map(row -> row.as(Item.class)).anyMatch(item::equals), true);
                    equal(rows, shop.asOf(view.t()).query(ITEMS).stream().toList());
                    equal(view.get(total).rows().get(0).get(0), rows.stream().mapToLong(r -> r.longValue(1)).sum());
                }
            })).toList();
            for (var writer : writers) writer.get();
        } finally {
            threads.shutdownNow();
        }
    }

    private static void listenersShareAnExecutor(Database shop) throws Exception {
        var executor = Executors.newFixedThreadPool(2);
        var release = new CompletableFuture<Void>();
        try (var live = shop.live()) {
            var blocked = new CountDownLatch(1);
            live.subscribe(ITEMS).listen(executor, snapshot -> {
                blocked.countDown();
                release.join();
            });
            blocked.await();
            int threads = Thread.activeCount();
            var notified = new CountDownLatch(50);
            for (int i = 0; i < 50; i++) {
                live.subscribe(STOCK, "a").listen(executor, snapshot -> {
                    if (snapshot.rows().get(0).longValue(0) == 42) notified.countDown();
                });
            }
            live.transact(List.of(new Item("a", 42)));
            notified.await();
            equal(Thread.activeCount() < threads + 10, true);
        } finally {
            release.complete(null);
            executor.shutdownNow();
        }
    }

    private static void submittedTransactionsKeepTheirOrder(Database shop) throws Exception {
        try (var live = shop.live(); var log = shop.follow()) {
            var reports = new ArrayList<Future<Report>>();
            for (int i = 0; i < 300; i++) reports.add(live.submit(List.of(new Item("a", 1000 + i))));
            for (int i = 0; i < 300; i++) {
                var transaction = log.next();
                equal(transaction.t(), reports.get(i).get().t());
                equal(transaction.datoms().stream().filter(d -> d.added() && d.a().name().equals("item/stock"))
                    .map(Datom::v).toList(), List.of(1000L + i));
            }
            fails("NOT_AN_ENTITY", () -> live.transact(List.of(Map.of("item/cod", "a"))));
        }
    }

    private static void closingEndsIteration(Database shop) throws InterruptedException {
        var subscription = shop.subscribe(STOCK, "a");
        var log = shop.follow();
        equal(subscription.next().rows().get(0).toMap(), Map.of("stock", 1299L));
        var later = CompletableFuture.delayedExecutor(50, TimeUnit.MILLISECONDS);
        later.execute(subscription::close);
        equal(subscription.iterator().hasNext(), false);
        later.execute(log::close);
        equal(log.iterator().hasNext(), false);
        fails("EDN_UNEXPECTED_EOF", () -> shop.subscribe("[:find").next());
        fails("INVALID_ARGUMENT", () -> shop.live(Duration.ofHours(2)));
        for (var thread : Thread.getAllStackTraces().keySet()) {
            if (thread.getName().equals("annals-live")) thread.join();
        }
    }

    private static void closingTheClientEndsItsSessions(Client client) {
        var subscription = client.database("shop").subscribe(ITEMS);
        subscription.next();
        client.close();
        fails("CANCELLED", subscription::next);
    }

    private static void aSilentStreamIsReplaced(Client client, Database shop) {
        var call = new Call<>(client.pool, LIMIT, "LiveService/Follow", FollowResponse.getDefaultInstance());
        var retries = new ArrayList<Failure>();
        var request = FollowRequest.newBuilder().setDatabase(shop.liveValue()).build();
        call.retryEndlessly(Duration.ofMillis(200));
        call.onRetry = retries::add;
        call.receive(MethodDescriptor.MethodType.SERVER_STREAMING, () -> call.send(request, true),
            response -> retries.size() >= 2);
        call.close();
        equal(retries.get(1).code(), "DEADLINE_EXCEEDED");
    }

    private static void anUnreachableServerIsReported() throws Exception {
        Client client;
        try (var server = TestServer.start()) {
            client = Annals.connect(server.profile(), Duration.ofMillis(300));
        }
        try (client; var live = client.database("shop").live()) {
            var subscription = live.subscribe(ITEMS);
            fails("UNKNOWN_OUTCOME", () -> live.transact(List.of()));
            fails("UNREACHABLE", subscription::next);
            equal(live.awaitStateChange(State.CONNECTING, Duration.ZERO), State.CONNECTING);
        }
    }
}
