package annalsdb;

import com.google.protobuf.ByteString;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.MethodDescriptor;
import io.grpc.netty.shaded.io.grpc.netty.GrpcSslContexts;
import io.grpc.netty.shaded.io.grpc.netty.NettySslContextChannelCredentials;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** What a client shares with its copies. It replaces the connections when the certificate files change. */
class Pool {
    static final int MAX_MESSAGE_BYTES = 64 << 20;
    private static final long RENEWAL_CHECK_NANOS = TimeUnit.SECONDS.toNanos(1);

    /** Null for a certificate or no credential. */
    final AccessKey accessKey;
    final ShortReads shortReads = new ShortReads();
    final Connections connections;

    private final Profile profile;
    private List<ByteString> files = List.of();
    private long checkedAt = System.nanoTime();
    private volatile boolean closed;

    Pool(Profile profile, AccessKey accessKey) {
        this.profile = accessKey == null ? profile : new Profile(profile.endpoints(), profile.ca(), null, null);
        this.accessKey = accessKey;
        GrpcProviders.registerMissing();
        connections = new Connections(profile.endpoints());
        try {
            renew();
        } catch (IOException | RuntimeException e) {
            throw Profile.invalid(profile + ": " + e + (e.getCause() == null ? "" : ": " + e.getCause()));
        }
    }

    /** Returns a call on a connection that has room for it. Tests override this to script a server. */
    synchronized <Q, R> ClientCall<Q, R> newCall(MethodDescriptor<Q, R> method, CallOptions options) {
        if (!closed && System.nanoTime() - checkedAt > RENEWAL_CHECK_NANOS) {
            checkedAt = System.nanoTime();
            try {
                renew();
            } catch (IOException | RuntimeException e) {
                System.getLogger("annalsdb")
                    .log(System.Logger.Level.WARNING, "keeping the previous certificates: " + e);
            }
        }
        return connections.newCall(method, options);
    }

    private void renew() throws IOException {
        var ca = Pem.read("ca", profile.ca());
        var read = profile.cert() == null ? List.of(ca)
            : List.of(ca, Pem.read("cert", profile.cert()), Pem.read("key", profile.key()));
        if (read.equals(files)) return;
        // With TlsChannelCredentials, each channel would build a context of its own, which takes about 100 ms.
        var tls = GrpcSslContexts.forClient().trustManager(read.get(0).newInput());
        if (profile.cert() != null) tls.keyManager(read.get(1).newInput(), read.get(2).newInput());
        connections.replace(NettySslContextChannelCredentials.create(tls.build()));
        files = read;
    }

    boolean isClosed() {
        return closed;
    }

    synchronized void close() {
        closed = true;
        connections.close();
    }
}
