package annalsdb;

import static annalsdb.Annals.attribute;
import static annalsdb.Annals.kw;
import static annalsdb.Annals.lookup;
import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import annalsdb.internal.QueryInput;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalTime;
import java.time.MonthDay;
import java.time.Period;
import java.time.Year;
import java.time.YearMonth;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.Collection;
import java.util.Currency;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TimeZone;
import java.util.UUID;

/** Tests that nested pulls fill records, and that nil is null. */
final class MapperTest {
    private static final String ECHO = "[:find ?n ?value :in [[?n ?value]]]";
    private static final Object ROOT = lookup("node/name", "root");

    record Name(String name) {}

    record Node(String name, Optional<Long> size, Node parent, @Attribute("node/_parent") List<Node> children) {}

    record Family(Collection<Name> all, List<? extends Name> some, Set<Name> distinct) {}

    record Label(@Attribute("node/name") String text, Long size) {}

    record Pair(long n, Object value) {}

    record Count(long n, long value) {}

    record Order(String id, String note) {}

    record Id(long id) {}

    public static void main(String[] args) throws Exception {
        try (var server = TestServer.start(); var client = Annals.connect(server.profile())) {
            var db = client.createDatabase("test");
            db.declare(List.of(attribute("node/name", "string", Annals.UNIQUE_IDENTITY), attribute("node/size", "long"),
                attribute("node/parent", "ref")));
            db.transact(List.of(Map.of("db/id", "r", "node/name", "root"),
                Map.of("node/name", "leaf", "node/size", 1, "node/parent", "r")));
            aReverseReferenceDoesNotFillTheForwardOne(db);
            everyKindOfCollectionHoldsRecords();
            aKeyMayBeRenamedToAString(db);
            nilIsNullInAColumnOfAnyType(db);
            nullIsSentAsNil(db);
            valuesOfTheStandardLibraryAreStrings(db);
            aWildcardFindsNoDeletedEntity(db);
            theEntityIdDoesNotFillAnIdOfAnotherType();
        }
    }

    private static void aReverseReferenceDoesNotFillTheForwardOne(Database db) {
        var leaf = new Node("leaf", Optional.of(1L), new Node("root", Optional.empty(), null, null), null);
        equal(db.pull("[:node/name {:node/_parent [:node/name :node/size {:node/parent [:node/name]}]}]", ROOT, Node.class),
            Optional.of(new Node("root", Optional.empty(), null, List.of(leaf))));
    }

    private static void everyKindOfCollectionHoldsRecords() {
        var leaves = List.of(Map.of("node/name", "leaf"));
        var leaf = new Name("leaf");
        equal(Mapper.as(Map.of("all", leaves, "some", leaves, "distinct", leaves), Family.class),
            new Family(List.of(leaf), List.of(leaf), Set.of(leaf)));
    }

    private static void aKeyMayBeRenamedToAString(Database db) {
        var rows = db.query("[:find (pull ?e [:node/name [:node/size :as \"size\"]]) :where [?e :node/size]]");
        equal(rows.as(Label.class).toList(), List.of(new Label("leaf", 1L)));
    }

    private static void nilIsNullInAColumnOfAnyType(Database db) {
        for (Object value : List.of("a", 1L, 1.5, true, kw("a/b"), BigDecimal.TEN, BigInteger.TWO.pow(70), Instant.EPOCH,
            UUID.randomUUID(), URI.create("a:b"), Arrays.asList(1L, null))) {
            var rows = db.query(ECHO, List.of(List.of(1, value), Arrays.asList(2, null)));
            equal(Set.copyOf(rows.as(Pair.class).toList()), Set.of(new Pair(1, value), new Pair(2, null)));
        }
        var nil = List.of(Arrays.asList(2, null));
        fails("INVALID_ARGUMENT", () -> db.query(ECHO, nil).as(Count.class).toList());
        equal(db.query("[:find (pull ?e [:node/size]) :where [?e :node/name \"root\"]]").as(Label.class).toList(),
            Arrays.asList((Object) null));
        try (var subscription = db.subscribe(ECHO, nil)) {
            equal(subscription.next().added().get(0).as(Pair.class), new Pair(2, null));
        }
    }

    private static void valuesOfTheStandardLibraryAreStrings(Database db) {
        var zone = ZoneId.of("Europe/Berlin");
        var texts = Map.<Object, String>ofEntries(Map.entry(zone, "Europe/Berlin"), Map.entry(ZoneOffset.ofHours(2), "+02:00"),
            Map.entry(TimeZone.getTimeZone(zone), "Europe/Berlin"), Map.entry(Currency.getInstance("EUR"), "EUR"),
            Map.entry(Locale.GERMANY, "de-DE"), Map.entry(Year.of(2026), "2026"), Map.entry(YearMonth.of(2026, 3), "2026-03"),
            Map.entry(MonthDay.of(3, 4), "--03-04"), Map.entry(LocalTime.of(9, 30), "09:30"),
            Map.entry(Duration.ofMinutes(90), "PT1H30M"), Map.entry(Period.ofMonths(2), "P2M"));
        texts.forEach((value, text) -> {
            Class<?> type = value == zone ? ZoneId.class : value instanceof TimeZone ? TimeZone.class : value.getClass();
            Row row = db.query("[:find ?x :in ?x]", value).stream().toList().getFirst();
            equal(List.of(row.get(0), row.get(0, type)), List.of(text, value));
            fails("INVALID_ARGUMENT", () -> Mapper.as("not valid", type));
        });
        equal(Mapper.as(Instant.parse("2026-03-01T00:00:00Z"), YearMonth.class), YearMonth.of(2026, 3));
        fails("INVALID_ARGUMENT", () -> Mapper.as(Instant.parse("2026-03-02T00:00:00Z"), YearMonth.class));
    }

    private static void aWildcardFindsNoDeletedEntity(Database db) {
        long id = db.transact(List.of(Map.of("db/id", "new", "node/name", "gone"))).tempIds().get("new");
        db.transact(List.of(Annals.retractEntity(id)));
        for (String pattern : List.of("[*]", "[:db/id * {:node/parent [*]}]", "[{:node/parent [*]} * :db/id]")) {
            equal(db.pull(pattern, id, Id.class), Optional.empty());
        }
        equal(db.pull("[:db/id {:node/parent [*]}]", id, Id.class), Optional.of(new Id(id)));
    }

    private static void theEntityIdDoesNotFillAnIdOfAnotherType() {
        equal(Annals.into(Order.class, Map.of("db/id", 7L, "order/note", "a")), new Order(null, "a"));
    }

    private static void nullIsSentAsNil(Database db) {
        for (Object[] args : new Object[][] {null, {null}, {Optional.empty()}}) {
            equal(db.inputs(args).stream().map(QueryInput::getValue).toList(), List.of(Encoder.value(null, 0)));
        }
    }
}
