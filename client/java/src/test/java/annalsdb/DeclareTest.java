package annalsdb;

import static annalsdb.Annals.add;
import static annalsdb.Annals.attribute;
import static annalsdb.Annals.kw;
import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import java.util.List;
import java.util.Map;

/** Tests that declare keeps a rename, installs a composite, and rejects a mismatch. */
final class DeclareTest {
    public static void main(String[] args) throws Exception {
        try (var server = TestServer.start(); var client = Annals.connect(server.profile())) {
            var db = client.createDatabase("test");
            var schema = List.of(
                attribute("p/key", "tuple", Annals.UNIQUE_IDENTITY, Map.of("db/tupleAttrs", List.of("p/name", "p/n"))),
                attribute("p/name", "string"), attribute("p/n", "long"));
            db.declare(schema);
            db.transact(List.of(Map.of("p/name", "Ann", "p/n", 1)));
            db.transact(List.of(add(kw("p/name"), "db/ident", kw("p/full-name"))));

            db.declare(schema);
            try (var rows = db.query("[:find ?name :where [?p :p/name ?name] [?p :p/key]]")) {
                equal(rows.iterator().next().string(0), "Ann");
            }
            fails("INVALID_ALTER_ATTRIBUTE", () -> db.declare(List.of(attribute("p/name", "long"))));
        }
    }
}
