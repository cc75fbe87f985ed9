package annalsdb;

import annalsdb.internal.WhoAmIResponse;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;

/**
 * The caller, as a server sees it.
 *
 * @param principal such as {@code key:NAME}, {@code cert:NAME} or {@code jwt:SUBJECT}
 * @param credential a description of the credential, without its secret
 * @param expires when the credential expires
 * @param claims the claims of its JWT or key
 * @param grants the grants that match it
 */
public record Identity(
    String principal, String credential, Optional<Instant> expires, Map<String, Edn> claims, List<Grant> grants) {

    /**
     * A role for some databases.
     *
     * @param name empty for the role of a certificate or a key pair
     * @param role {@code reader}, {@code writer} or {@code admin}
     * @param databases names, or prefixes that end with {@code *}; empty for all databases
     * @param hasPolicy whether a row-level policy restricts the grant
     */
    public record Grant(String name, String role, List<String> databases, boolean hasPolicy) {}

    static Identity of(WhoAmIResponse response) {
        var claims = new HashMap<String, Edn>();
        response.getClaimsList().forEach(claim -> claims.put(claim.getName(), new Edn(claim.getEdn())));
        var grants = response.getGrantsList().stream().map(grant -> new Grant(grant.getName(),
            grant.getRole().name().replace("ACCESS_ROLE_", "").toLowerCase(Locale.ROOT),
            List.copyOf(grant.getDatabasesList()), grant.hasPolicy())).toList();
        var expires = Optional.of(response.getExpiresMs()).filter(millis -> millis != 0).map(Instant::ofEpochMilli);
        return new Identity(response.getPrincipal(), response.getCredential(), expires, Map.copyOf(claims), grants);
    }
}
