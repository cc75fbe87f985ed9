package annalsdb;

import com.google.protobuf.ByteString;
import io.grpc.CallOptions;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.MethodDescriptor;
import io.grpc.TlsChannelCredentials;
import java.io.IOException;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** The endpoints, in round-robin order, and their connections, which are replaced when the certificate files change. */
class Pool {
    static final int MAX_MESSAGE_BYTES = 64 << 20;
    private static final long RENEWAL_CHECK_NANOS = TimeUnit.SECONDS.toNanos(1);
    private static final long FAILURE_PENALTY_NANOS = TimeUnit.SECONDS.toNanos(1);

    /** Null for a certificate or no credential. */
    final AccessKey accessKey;
    final ShortReads shortReads = new ShortReads();

    private final Profile profile;
    private final long[] avoidUntil;
    private final Connections connections;
    private final List<IdleResults> idleResults;
    private volatile ChannelCredentials credentials;
    private List<ByteString> files = List.of();
    private long checkedAt = System.nanoTime();
    private int turn;
    private volatile boolean closed;

    Pool(Profile profile, AccessKey accessKey) {
        this.profile = accessKey == null ? profile : new Profile(profile.endpoints(), profile.ca(), null, null);
        this.accessKey = accessKey;
        GrpcProviders.registerMissing();
        connections = new Connections(size(), at -> open(at, credentials));
        idleResults = Stream.generate(IdleResults::new).limit(size()).toList();
        avoidUntil = new long[size()];
        Arrays.fill(avoidUntil, checkedAt);
        turn = ThreadLocalRandom.current().nextInt(size());
        try {
            renew();
        } catch (IOException | RuntimeException e) {
            throw Profile.invalid(profile + ": " + e + (e.getCause() == null ? "" : ": " + e.getCause()));
        }
    }

    final int size() {
        return profile.endpoints().size();
    }

    /** Returns the next endpoint that has not failed recently, or any if all have. */
    synchronized int next() {
        for (int i = 0; i < size(); i++) {
            turn = (turn + 1) % size();
            if (System.nanoTime() - avoidUntil[turn] >= 0 && !connections.isSilent(turn)) return turn;
        }
        return turn = after(turn);
    }

    /** Returns the following endpoint, but skips silent ones unless all are. */
    int after(int at) {
        for (int step = 1; step <= size(); step++) {
            if (!connections.isSilent((at + step) % size())) return (at + step) % size();
        }
        return (at + 1) % size();
    }

    synchronized void failed(int at) {
        avoidUntil[at] = System.nanoTime() + FAILURE_PENALTY_NANOS;
        connections.resetBackoff(at);
    }

    IdleResults idleResults(int at) {
        return idleResults.get(at);
    }

    /** Returns a call on a connection that has room for it. Tests override this to script a server. */
    synchronized <Q, R> ClientCall<Q, R> newCall(int at, MethodDescriptor<Q, R> method, CallOptions options) {
        if (!closed && System.nanoTime() - checkedAt > RENEWAL_CHECK_NANOS) {
            checkedAt = System.nanoTime();
            try {
                renew();
            } catch (IOException | RuntimeException e) {
                System.getLogger("annalsdb")
                    .log(System.Logger.Level.WARNING, "keeping the previous certificates: " + e);
            }
        }
        return connections.newCall(at, method, options);
    }

    private Connection open(int at, ChannelCredentials tls) {
        return new Connection(at, profile.endpoints().get(at), tls);
    }

    private void renew() throws IOException {
        var ca = Pem.read("ca", profile.ca());
        var read = profile.cert() == null ? List.of(ca)
            : List.of(ca, Pem.read("cert", profile.cert()), Pem.read("key", profile.key()));
        if (read.equals(files)) return;
        var tls = TlsChannelCredentials.newBuilder().trustManager(read.get(0).newInput());
        if (profile.cert() != null) tls.keyManager(read.get(1).newInput(), read.get(2).newInput());
        var renewed = tls.build();
        // Creating a channel validates the address and the certificates, without connecting.
        var replacements = IntStream.range(0, size()).mapToObj(at -> open(at, renewed)).toList();
        credentials = renewed;
        files = read;
        connections.replace(replacements);
    }

    boolean isClosed() {
        return closed;
    }

    synchronized void close() {
        closed = true;
        connections.close();
    }
}
