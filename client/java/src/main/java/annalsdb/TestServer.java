package annalsdb;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/**
 * Runs {@code annals dev --memory} on a free loopback port. The program is {@code $ANNALS}, or else on the PATH. If it
 * fails, the {@code IOException} has its output.
 */
public final class TestServer implements AutoCloseable {
    private final Path directory;
    private final Process process;

    /** Describes an access key with the arguments of {@code annals access key create}. It is immutable. */
    public static final class Key {
        private final String name;
        private final String role;
        private final List<String> options;

        /** A key of the principal {@code key:NAME} that may read and write a database, which can end with *. */
        public Key(String name, String database) {
            this(name, "writer", List.of("--database=" + database));
        }

        private Key(String name, String role, List<String> options) {
            this.name = name;
            this.role = role;
            this.options = options;
        }

        /** Replaces the role by reader, writer or admin. */
        public Key role(String role) {
            return new Key(name, role, options);
        }

        /** Adds a claim for policies: a string, an integer, a boolean or {@link Edn}. */
        public Key claim(String name, Object value) {
            return with("--claim=" + name + switch (value) {
                case String text -> "=" + text;
                case Edn edn -> ":=" + edn.text();
                case Long _, Integer _, Boolean _ -> ":=" + value;
                default -> throw Failure.invalid("the claim " + name + " is not a string, an integer, a boolean or Edn");
            });
        }

        /** Permits reading only the facts that satisfy a call such as {@code (doc/read? ?e ?claim/tenant)}. */
        public Key readPolicy(String call) {
            return with("--read-policy=" + call);
        }

        /** Permits writing only the facts that satisfy a call. The default is the read policy. */
        public Key writePolicy(String call) {
            return with("--write-policy=" + call);
        }

        /** Permits calling a transaction function under the policy. */
        public Key function(String name) {
            return with("--function=" + name);
        }

        private Key with(String option) {
            return new Key(name, role, Stream.concat(options.stream(), Stream.of(option)).toList());
        }
    }

    private TestServer(Map<String, ?> settings) throws IOException {
        directory = Files.createTempDirectory("annals");
        var command = command(List.of("dev", "--memory", "--listen", "127.0.0.1:0", "--data", directory.toString()));
        settings.forEach((key, value) -> command.command().add("--set=" + key + "=" + value));
        try {
            process = command.redirectErrorStream(true).start();
        } catch (IOException e) {
            Files.delete(directory);
            throw new IOException("cannot start the server; put annals on the PATH or set $ANNALS", e);
        }
    }

    /** Starts a server with the default settings. */
    public static TestServer start() throws IOException {
        return start(Map.of());
    }

    /** Starts a server with configuration keys and their values, and waits up to a minute until it is ready. */
    public static TestServer start(Map<String, ?> settings) throws IOException {
        var server = new TestServer(settings);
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
        return Profile.saved(profileFile());
    }

    /** Returns a client of the administrator. */
    public Client connect() {
        return Annals.connect(profile());
    }

    /** Returns a client that has only the rights of an access key. */
    public Client connect(String accessKey) {
        return Annals.connect(profile(), Annals.DEFAULT_TIMEOUT, AccessKey.of(accessKey));
    }

    /** Applies a schema file as {@code annals schema apply} does. Creates the database if it does not exist. */
    public void applySchema(String database, Path file) throws IOException {
        if (run(List.of("db", "list")).lines().noneMatch(database::equals)) run(List.of("db", "create", "--", database));
        run(List.of("schema", "apply", "--yes", "--", database, file.toString()));
    }

    /** Returns a new access key. */
    public String createKey(Key key) throws IOException {
        var arguments = new ArrayList<>(List.of("access", "key", "create", "--role=" + key.role));
        arguments.addAll(key.options);
        arguments.addAll(List.of("--", key.name));
        return run(arguments).strip();
    }

    /** Stops the server and deletes its files. */
    @Override
    public void close() throws IOException {
        process.destroyForcibly().onExit().join();
        try (var files = Files.walk(directory)) {
            for (var file : files.sorted(Comparator.reverseOrder()).toList()) Files.delete(file);
        }
    }

    private Path profileFile() {
        return directory.resolve("profile.toml");
    }

    /** Runs a command as the administrator, and returns its output. */
    private String run(List<String> arguments) throws IOException {
        var errors = Files.createTempFile(directory, "stderr", ".log");
        var command = command(List.of("--profile", profileFile().toString())).redirectError(errors.toFile());
        command.command().addAll(arguments);
        var running = command.start();
        running.getOutputStream().close();
        var output = new String(running.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        if (running.onExit().join().exitValue() == 0) return output;
        throw new IOException("annals failed: " + output + Files.readString(errors).stripTrailing());
    }

    /** Omits the environment variables that are meant for other servers. */
    private static ProcessBuilder command(List<String> arguments) {
        var command = new ProcessBuilder(System.getenv().getOrDefault("ANNALS", "annals"));
        command.command().addAll(arguments);
        command.environment().keySet().removeIf(name -> name.startsWith("ANNALS_"));
        return command;
    }
}
