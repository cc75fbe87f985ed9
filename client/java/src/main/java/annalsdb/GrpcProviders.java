package annalsdb;

import io.grpc.LoadBalancerProvider;
import io.grpc.LoadBalancerRegistry;
import io.grpc.NameResolverProvider;
import io.grpc.NameResolverRegistry;
import java.util.Map;

/** Restores the gRPC providers that a fat jar loses if its build does not merge the files in META-INF/services. */
final class GrpcProviders {
    private static final Map<String, String> BALANCERS = Map.of(
        "pick_first", "io.grpc.internal.PickFirstLoadBalancerProvider",
        "round_robin", "io.grpc.util.SecretRoundRobinLoadBalancerProvider$Provider");

    private GrpcProviders() {}

    static synchronized void registerMissing() {
        var resolvers = NameResolverRegistry.getDefaultRegistry();
        if (resolvers.getProviderForScheme("dns") == null) {
            resolvers.register(create("io.grpc.internal.DnsNameResolverProvider", NameResolverProvider.class));
        }
        var balancers = LoadBalancerRegistry.getDefaultRegistry();
        BALANCERS.forEach((policy, name) -> {
            if (balancers.getProvider(policy) == null) balancers.register(create(name, LoadBalancerProvider.class));
        });
    }

    /** Uses reflection, because the classes are not in gRPC's public API. */
    private static <T> T create(String name, Class<T> type) {
        try {
            return Class.forName(name).asSubclass(type).getConstructor().newInstance();
        } catch (ReflectiveOperationException e) {
            throw new Failure("incorrect", "CONFIG", "cannot load a gRPC provider: " + e,
                "keep the io.grpc classes in the jar, and merge its META-INF/services files").exception();
        }
    }
}
