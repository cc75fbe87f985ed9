// Writes and fills the records that are generated for shop.edn.
import annalsdb.*;
import shop.Schema.*;

void main(String[] args) throws IOException {
    try (var server = TestServer.start(); var client = server.connect()) {
        server.applySchema("shop", Path.of(args[0]));
        var db = client.database("shop");
        var values = new IsEntity(null, BigInteger.TWO.pow(70), false, new byte[] {1}, 0.0, 0.5f, Instant.EPOCH,
            new Symbol("a"), URI.create("a:b"), UUID.randomUUID());
        var ann = new UserEntity(null, null, "ann", List.of(Map.of("user/email", "bob")), null, List.of(1.5, "here"), null,
            List.of(Annals.kw("a/b")), null, null);
        var line = new LineEntity(null, "A", null, null, new BigDecimal("9.50"), null);
        db.transact(List.of(values, new OrderEntity(null, List.of(line), 7L, OrderStatusEnum.PAID, ann)));

        var found = db.query("[:find (pull ?e [*]) :where [?e :is/uuid]]").as(IsEntity.class).toList().getFirst();
        equal(found.bytes()[0], (byte) 1);
        equal(found, new IsEntity(found.dbId(), values.bigint(), false, found.bytes(), 0.0, 0.5f, values.instant(),
            values.symbol(), values.uri(), values.uuid()));

        var seven = Annals.lookup("order/number", 7);
        var order = db.pull("[* {:order/status [:db/ident] :order/user [* {:user/friends [*] :order/_user [:order/number]}]}]",
            seven, OrderEntity.class).orElseThrow();
        var user = order.user();
        equal(List.of(order.status(), order.lines().getFirst().price(), user.tags(), user.place(),
            user.orderByUser().getFirst().number()), List.of(OrderStatusEnum.PAID, line.price(), ann.tags(), ann.place(), 7L));
        equal(Annals.into(UserEntity.class, user.friends().getFirst()).email(), "bob");

        // The composites and the reverse reference are not written back.
        var old = order.lines().getFirst();
        var changed = new LineEntity(old.dbId(), "B", old.derived(), old.key(), old.price(), order);
        db.transact(List.of(new OrderEntity(order.dbId(), List.of(changed), 7L, OrderStatusEnum.OPEN, user)));
        var entity = Annals.into(OrderEntity.class, db.entity(seven));
        equal(List.of(entity.status(), entity.lines().getFirst().key().getFirst(), entity.user().dbId()),
            List.of(OrderStatusEnum.OPEN, "B", user.dbId()));
    }
}

void equal(Object got, Object expected) {
    if (!got.equals(expected)) throw new AssertionError("got " + got + ", expected " + expected);
}
