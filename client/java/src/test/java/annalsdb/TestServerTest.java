package annalsdb;

import static annalsdb.Annals.kw;
import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import java.io.IOException;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;

/** Tests that a test server takes a schema file, settings and a key with a policy. */
final class TestServerTest {
    public static void main(String[] args) throws IOException {
        try (var server = TestServer.start(Map.of("limits.string_bytes", 1000)); var admin = server.connect()) {
            for (int i = 0; i < 2; i++) server.applySchema("docs", Path.of("../../tests/clients/testing/schema.edn"));
            add(admin, 1, "Ours");
            add(admin, 2, "Theirs");
            fails("VALUE_OUT_OF_RANGE", () -> add(admin, 1, "x".repeat(1001)));
            var key = new TestServer.Key("acme", "docs").claim("tenant", 1).claim("title", "New").function("doc/add")
                .readPolicy("(doc/of-tenant? ?e ?claim/tenant)").writePolicy("(doc/titled? ?e ?claim/title)");
            try (var tenant = server.connect(server.createKey(key))) {
                add(tenant, 1, "New");
                fails("POLICY_DENIED", () -> add(tenant, 1, "Other"));
                var titles = tenant.database("docs").query("[:find [?t ...] :where [_ :doc/title ?t]]");
                equal(titles.as(String.class).toList(), List.of("New", "Ours"));
            }
            try {
                server.applySchema("docs", Path.of("absent.edn"));
                throw new AssertionError("a missing file was applied");
            } catch (IOException e) {
                equal(e.getMessage().contains("absent.edn"), true);
            }
        }
    }

    private static void add(Client client, int tenant, String title) {
        client.database("docs").transact(List.of(List.of(kw("doc/add"), tenant, title)));
    }
}
