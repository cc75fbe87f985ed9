package annalsdb;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;
import org.tomlj.Toml;
import org.tomlj.TomlInvalidTypeException;

/**
 * Specifies where to connect and with which certificate. The client notices when the files are renewed.
 *
 * @param endpoints peer servers or load balancers, as {@code host:port}
 * @param ca PEM file of the CA that signs the server certificates
 * @param cert PEM file of the client certificate
 * @param key PEM file of the client's private key, in PKCS #8 format
 */
public record Profile(List<String> endpoints, Path ca, Path cert, Path key) {
    /** Checks that every part is present. */
    public Profile {
        if (endpoints == null || endpoints.isEmpty() || ca == null || cert == null || key == null) {
            throw invalid("endpoints, ca, cert and key are required");
        }
        endpoints = List.copyOf(endpoints);
    }

    /**
     * Reads the file {@code $ANNALS_PROFILE}, or else {@code .annals/profile.toml}. The variables
     * {@code ANNALS_ENDPOINTS}, {@code ANNALS_CA}, {@code ANNALS_CERT} and {@code ANNALS_KEY} override or replace it.
     */
    public static Profile find() {
        Optional<String> named = variable("PROFILE"), listed = variable("ENDPOINTS");
        var path = Path.of(named.orElse(".annals/profile.toml"));
        var file =
            Optional.of(path).filter(p -> named.isPresent() || listed.isEmpty() || Files.exists(p)).map(Profile::load);
        return new Profile(
            listed.map(Profile::split).or(() -> file.map(Profile::endpoints)).orElse(null),
            variable("CA").map(Path::of).or(() -> file.map(Profile::ca)).orElse(null),
            variable("CERT").map(Path::of).or(() -> file.map(Profile::cert)).orElse(null),
            variable("KEY").map(Path::of).or(() -> file.map(Profile::key)).orElse(null));
    }

    /** Reads a TOML profile. Relative paths in it are resolved against its directory. */
    public static Profile load(Path file) {
        try {
            var toml = Toml.parse(Files.readString(file).replaceFirst("^\uFEFF", ""));
            if (toml.hasErrors()) throw invalid(file + ": " + toml.errors().get(0));
            Function<String, Path> path = name -> toml.contains(name) ? file.resolveSibling(toml.getString(name))
                : null;
            var endpoints = toml.getArrayOrEmpty("endpoints").toList().stream().map(Object::toString).toList();
            return new Profile(endpoints, path.apply("ca"), path.apply("cert"), path.apply("key"));
        } catch (NoSuchFileException e) {
            throw new Failure("not-found", "FILE_NOT_FOUND", "the profile " + file + " does not exist",
                "start a server with 'annals dev', or set $ANNALS_PROFILE to a profile").exception();
        } catch (IOException | TomlInvalidTypeException e) {
            throw invalid(file + ": " + e);
        }
    }

    static AnnalsException invalid(String reason) {
        return new Failure("incorrect", "CONFIG", "invalid profile: " + reason, null).exception();
    }

    private static Optional<String> variable(String name) {
        return Optional.ofNullable(System.getenv("ANNALS_" + name)).filter(value -> !value.isEmpty());
    }

    /** Splits {@code a:1,b:2} or a TOML list. */
    private static List<String> split(String list) {
        return List.of(list.replaceAll("^\\s*\\[\\s*[\"']|[\"']\\s*]\\s*$", "").strip().split("[,\\s\"']+"));
    }
}
