package annalsdb;

import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import io.grpc.Metadata;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import java.io.IOException;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Tests what the conformance suite cannot express: records, cancellation and trace context. */
final class ClientTest {
    private static final String PRICES = "[:find ?price ?code :where [?i :item/code ?code] [?i :item/price ?price]]";
    private static final String MANY =
        "[:find ?n ?s :where [(range 50000) [?n ...]] [(str ?n \"-text-for-several-chunks\") ?s]]";
    private static final String SLOW =
        "[:find (count-distinct ?c) :where [(range 30000) [?a ...]] [(range 30000) [?b ...]] [(* ?a ?b) ?c]]";
    private static final Item FIRST = new Item("A \"1\"", new BigDecimal("9.50"));

    private record Item(@Attribute("item/code") String code, @Attribute("item/price") BigDecimal price) {}

    private record Code(String code) {}

    private enum Size { SMALL, LARGE }

    private record Order(@Attribute("db/id") long id, @Attribute("order/day") LocalDate day,
        @Attribute("order/size") Optional<Size> size) {}

    public static void main(String[] args) throws IOException {
        try (var server = TestServer.start(); var client = Annals.connect(server.profile())) {
            var shop = client.createDatabase("shop");
            shop.transact(List.of(Annals.attribute("item/code", "string", Annals.UNIQUE_IDENTITY),
                Annals.attribute("item/price", "bigdec")));
            var id = UUID.randomUUID();
            equal(shop.transact(id, List.of(FIRST)), shop.transact(id, List.of(FIRST)));
            rowsFitRecords(shop);
            invalidValuesAreRejected(shop);
            recordsWithAnUnsetIdAreNewEntities(shop);
            datesAndResultsWorkAsInputs(shop);
            anotherClientReadsAtEveryLevel(shop, server.profile());
            callsCanBeCancelled(shop);
            pemTextWorksAndNoKeyIsShown(server.profile());
            try (var other = TestServer.start()) {
                var own = server.profile();
                try (var stranger =
                    Annals.connect(new Profile(own.endpoints(), other.profile().ca(), own.cert(), own.key()))) {
                    fails("UNAUTHENTICATED", stranger::listDatabases);
                }
            }
        }
        aCallCarriesTheTraceContext();
    }

    private static void rowsFitRecords(Database shop) {
        equal(shop.query(PRICES).as(Item.class).toList(), List.of(FIRST));
        equal(shop.query("[:find (pull ?i [*]) :where [?i :item/code]]").as(Item.class).toList(), List.of(FIRST));
        equal(shop.query(PRICES).stream().map(Row::toMap).toList(),
            List.of(Map.of("price", FIRST.price(), "code", FIRST.code())));
        equal(shop.pull("[*]", Annals.lookup("item/code", FIRST.code()), Code.class),
            Optional.of(new Code(FIRST.code())));
        equal(shop.datoms(Index.AEVT, Annals.kw("item/code")).as(Datom.class).map(Datom::v).toList(),
            List.of(FIRST.code()));
        equal(shop.log(2).as(LogEntry.class).map(LogEntry::t).toList(), List.of(2L, 2L, 2L));
        fails("INVALID_ARGUMENT", () -> shop.query(PRICES).as(Code.class));
        fails("INVALID_ARGUMENT", () -> shop.query("[:find ?n . :in $ ?n]", 1L << 40).as(int.class).toList());
    }

    private static void invalidValuesAreRejected(Database shop) {
        var cycle = new ArrayList<Object>();
        cycle.add(cycle);
        for (Object value : List.of("\ud800", new Object(), cycle)) {
            fails("INVALID_ARGUMENT", () -> shop.transact(List.of(Map.of("item/code", value))));
        }
        fails("INVALID_VIEW", () -> shop.history().transact(List.of()));
    }

    private static void recordsWithAnUnsetIdAreNewEntities(Database shop) {
        shop.transact(List.of(Annals.attribute("order/day", "instant"), Annals.attribute("order/size", "string")));
        var day = LocalDate.of(2026, 1, 2);
        shop.transact(List.of(new Order(0, day, Optional.of(Size.LARGE)), new Order(0, day, Optional.empty())));
        var orders = shop.datoms(Index.AEVT, Annals.kw("order/day")).stream()
            .map(row -> shop.pull("[*]", row.get(0), Order.class).orElseThrow()).toList();
        equal(orders.stream().map(Order::day).toList(), List.of(day, day));
        equal(orders.stream().flatMap(order -> order.size().stream()).toList(), List.of(Size.LARGE));
        equal(shop.transact(orders).datoms().size(), 1); // only its instant
    }

    private static void datesAndResultsWorkAsInputs(Database shop) {
        String echo = "[:find ?v . :in $ ?v]";
        var midnight = Instant.parse("2026-01-02T00:00:00Z");
        for (var date : List.of(LocalDate.of(2026, 1, 2), Date.from(midnight), java.sql.Date.valueOf("2026-01-02"))) {
            equal(shop.query(echo, date).as(Instant.class).toList(), List.of(midnight));
        }
        fails("INVALID_ARGUMENT", () -> shop.query(echo, midnight.plusMillis(1)).as(LocalDate.class).toList());
        var rows = shop.query(PRICES).stream().toList();
        equal(shop.query("[:find ?p ?c :in $ [[?p ?c]]]", rows).stream().toList(), rows);
        var item = shop.pull("[*]", Annals.lookup("item/code", FIRST.code()));
        equal(shop.entity(item), item);
        equal(shop.entity(999_999), null);
        Object map = shop.query(echo, new Edn("{\"a\" 1, :a 2}")).iterator().next().get(0);
        equal(shop.query(echo, map).iterator().next().get(0), map);
    }

    private static void anotherClientReadsAtEveryLevel(Database shop, Profile profile) {
        try (var client = Annals.connect(profile); var live = shop.live()) {
            var report = live.transact(List.of());
            var db = client.database("shop");
            for (var handle : List.of(db.atLeast(report.readToken()), db.atLeast("0".repeat(32) + ".999"),
                db.withReadLevel(ReadLevel.SESSION).atLeast(report.readToken()),
                db.withReadLevel(ReadLevel.LINEARIZABLE),
                db.withReadLevel(ReadLevel.maxStaleness(Duration.ofSeconds(5))))) {
                try (var rows = handle.query(PRICES); var subscription = handle.subscribe(PRICES)) {
                    equal(List.of(rows.t(), subscription.next().t()), List.of(report.t(), report.t()));
                }
            }
            equal(Checks.unmarked(db.readToken()), Checks.unmarked(report.readToken()));
            equal(db.speculate(List.of()).report().readToken(), "");
        }
    }

    private static void callsCanBeCancelled(Database shop) {
        var rows = shop.query(MANY);
        rows.close();
        fails("CANCELLED", () -> rows.stream().toList());
        CompletableFuture.delayedExecutor(100, TimeUnit.MILLISECONDS).execute(Thread.currentThread()::interrupt);
        fails("CANCELLED", () -> shop.query(SLOW));
        equal(Thread.interrupted(), true);
    }

    private static void pemTextWorksAndNoKeyIsShown(Profile files) throws IOException {
        String ca = Files.readString(files.ca()), cert = Files.readString(files.cert());
        String key = Files.readString(files.key());
        var profile = Profile.of(files.endpoints(), ca, cert, key);
        try (var client = Annals.connect(profile)) {
            equal(client.whoami().principal().startsWith("cert:"), true);
        }
        var lines = key.lines().toList();
        var printed = new StringBuilder(profile + " " + profile.key());
        var attempts = new ArrayList<Runnable>();
        attempts.add(() -> Annals.connect(new Profile(files.endpoints(), files.ca(), files.cert(), Path.of(key))));
        attempts.add(() -> AccessKey.of(key));
        for (String value : List.of(String.join("\n", lines.subList(0, 3)), lines.get(2), lines.get(2) + "\0")) {
            attempts.add(() -> Annals.connect(Profile.of(List.of(value), ca, cert, key)));
            attempts.add(() -> Annals.connect(Profile.of(files.endpoints(), value, cert, key)));
            attempts.add(() -> Annals.connect(Profile.of(files.endpoints(), ca, cert, value)));
            attempts.add(() -> Annals.connect(Profile.of(files.endpoints(), ca, null, value)));
        }
        for (var attempt : attempts) {
            for (Throwable e = fails("CONFIG", attempt); e != null; e = e.getCause()) printed.append(e);
        }
        equal(printed.indexOf(lines.get(2).substring(0, 16)), -1);
    }

    private static void aCallCarriesTheTraceContext() {
        String trace = "0123456789abcdef0123456789abcdef", span = "0123456789abcdef";
        var scope =
            Span.wrap(SpanContext.create(trace, span, TraceFlags.getSampled(), TraceState.getDefault())).makeCurrent();
        equal(Call.traceHeaders().get(Metadata.Key.of("traceparent", Metadata.ASCII_STRING_MARSHALLER)),
            "00-" + trace + "-" + span + "-01");
        scope.close();
    }
}
