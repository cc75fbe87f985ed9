package annalsdb;

import static annalsdb.Annals.attribute;
import static annalsdb.Annals.floats;
import static annalsdb.Annals.kw;
import static annalsdb.Annals.vector;
import static annalsdb.Checks.equal;
import static annalsdb.Checks.fails;

import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;

/** Tests packing vectors, and what a search needs from the client. */
final class VectorTest {
    private static final HexFormat HEX = HexFormat.of();
    private static final String PACKED = "0000803f000020c0cdcccc3d";
    private static final float[] VALUES = {1, -2.5f, 0.1f};

    public static void main(String[] args) throws Exception {
        aVectorIsLittleEndianFloat32();
        invalidVectorsAreRejected();
        vectorsFulltextAndSearchOptionsReachTheServer();
    }

    private static void aVectorIsLittleEndianFloat32() {
        equal(HEX.formatHex(vector(VALUES)), PACKED);
        equal(HEX.formatHex(vector(List.of(1, -2.5f, 0.1))), PACKED);
        equal(HEX.formatHex(vector(new double[] {3.4028235e38, -0.0, 1e-45, 1e-60})), "ffff7f7f000000800100000000000000");
        equal(Arrays.equals(floats(HEX.parseHex(PACKED)), VALUES), true);
    }

    private static void invalidVectorsAreRejected() {
        for (var values : new double[][] {{}, {1, Double.NaN}, {Double.NEGATIVE_INFINITY}, {3.4028236e38}}) {
            fails("INVALID_ARGUMENT", () -> vector(values));
        }
        fails("INVALID_ARGUMENT", () -> vector(Arrays.asList(1.0, null)));
        for (var hex : List.of("", "0000803f00", "0000c07f")) fails("INVALID_ARGUMENT", () -> floats(HEX.parseHex(hex)));
    }

    private static void vectorsFulltextAndSearchOptionsReachTheServer() throws Exception {
        try (var server = TestServer.start(); var client = Annals.connect(server.profile())) {
            var db = client.createDatabase("test");
            db.declare(List.of(attribute("p/text", "string", Annals.FULLTEXT), attribute("p/vector", "bytes")));
            equal(db.pull("[:db/fulltext]", kw("p/text")), Map.of("db/fulltext", true));
            fails("INVALID_ARGUMENT", () -> db.transact(List.of(Map.of("p/vector", VALUES))));
            db.transact(List.of(Map.of("p/vector", vector(VALUES))));
            try (var rows = db.query("[:find ?v :where [_ :p/vector ?v]]")) {
                equal(Arrays.equals(floats(rows.iterator().next().get(0, byte[].class)), VALUES), true);
            }
            var options = Map.of("search", "red fo", "limit", 10, "syntax", kw("plain"));
            try (var rows = db.query("[:find ?s :in $ ?m :where [(str ?m) ?s]]", options)) {
                equal(rows.iterator().next().string(0), "{:limit 10 :search \"red fo\" :syntax :plain}");
            }
        }
    }
}
