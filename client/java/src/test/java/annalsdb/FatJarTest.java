package annalsdb;

import static annalsdb.Checks.equal;

import java.io.File;
import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Enumeration;
import java.util.List;

/** Runs a client that sees only one service file of each name, as in a fat jar that does not merge them. */
public final class FatJarTest {
    private FatJarTest() {}

    public static void main(String[] args) throws Exception {
        var path = new ArrayList<URL>();
        for (String entry : System.getProperty("java.class.path").split(File.pathSeparator)) {
            path.add(new File(entry).toURI().toURL());
        }
        runWithFirstResources(path);
        Collections.reverse(path);
        runWithFirstResources(path);
    }

    public static void connect() throws IOException {
        try (var server = TestServer.start(); var client = Annals.connect(server.profile())) {
            equal(client.listDatabases(), List.of());
        }
    }

    private static void runWithFirstResources(List<URL> path) throws ReflectiveOperationException {
        var loader = new URLClassLoader(path.toArray(URL[]::new), ClassLoader.getPlatformClassLoader()) {
            @Override
            public Enumeration<URL> findResources(String name) throws IOException {
                return Collections.enumeration(Collections.list(super.findResources(name)).stream().limit(1).toList());
            }
        };
        loader.loadClass(FatJarTest.class.getName()).getMethod("connect").invoke(null);
    }
}
