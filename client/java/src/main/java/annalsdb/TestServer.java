package annalsdb;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Runs {@code annals dev --memory} on a free loopback port. The program is {@code $ANNALS}, or else on the PATH. */
public final class TestServer implements AutoCloseable {
    private final Path directory;
    private final Process process;

    private TestServer() throws IOException {
        directory = Files.createTempDirectory("annals");
        String program = System.getenv().getOrDefault("ANNALS", "annals");
        process = new ProcessBuilder(program, "dev", "--memory", "--listen", "127.0.0.1:0", "--data",
            directory.toString())
            .redirectErrorStream(true).start();
    }

    /** Starts a server and waits up to a minute until it is ready. */
    public static TestServer start() throws IOException {
        var server = new TestServer();
        var ready = new CompletableFuture<Boolean>();
        var printed = new StringBuffer();
        var reader = new Thread(() -> {
            try (var output = server.process.inputReader()) {
                for (String line; (line = output.readLine()) != null; ) {
                    if (line.startsWith("annals is ready")) ready.complete(true);
                    if (!ready.isDone()) printed.append(line).append('\n');
                }
            } catch (IOException e) {
                printed.append(e);
            }
            ready.complete(false);
        });
        reader.setDaemon(true);
        reader.start();
        if (ready.completeOnTimeout(false, 1, TimeUnit.MINUTES).join()) return server;
        server.close();
        throw new IOException("the server did not become ready:\n" + printed);
    }

    /** Returns the profile for {@link Annals#connect(Profile)}. */
    public Profile profile() {
        return Profile.saved(directory.resolve("profile.toml"));
    }

    /** Stops the server and deletes its files. */
    @Override
    public void close() throws IOException {
        process.destroyForcibly().onExit().join();
        try (var files = Files.walk(directory)) {
            for (var file : files.sorted(Comparator.reverseOrder()).toList()) Files.delete(file);
        }
    }
}
