package annalsdb;

import com.google.protobuf.ByteString;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.TlsChannelCredentials;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** The channels to the endpoints, in round-robin order. They are replaced when the certificate files change. */
final class Pool {
    static final int MAX_MESSAGE_BYTES = 64 << 20;
    private static final long RENEWAL_CHECK_NANOS = TimeUnit.SECONDS.toNanos(1);
    private static final long FAILURE_PENALTY_NANOS = TimeUnit.SECONDS.toNanos(1);

    /** Null for a certificate or no credential. */
    final AccessKey accessKey;

    private final Profile profile;
    private final long[] avoidUntil;
    private final List<ManagedChannel> opened = new ArrayList<>();
    private List<ManagedChannel> channels = List.of();
    private List<ByteString> files = List.of();
    private long checkedAt = System.nanoTime();
    private int turn;
    private volatile boolean closed;

    Pool(Profile profile, AccessKey accessKey) {
        this.profile = accessKey == null ? profile : new Profile(profile.endpoints(), profile.ca(), null, null);
        this.accessKey = accessKey;
        avoidUntil = new long[size()];
        Arrays.fill(avoidUntil, checkedAt);
        turn = ThreadLocalRandom.current().nextInt(size());
        try {
            renew();
        } catch (IOException | RuntimeException e) {
            throw Profile.invalid(profile + ": " + e + (e.getCause() == null ? "" : ": " + e.getCause()));
        }
    }

    int size() {
        return profile.endpoints().size();
    }

    /** Returns the next endpoint that has not failed recently, or any if all have. */
    synchronized int next() {
        for (int i = 0; i < size(); i++) {
            turn = (turn + 1) % size();
            if (System.nanoTime() - avoidUntil[turn] >= 0) break;
        }
        return turn;
    }

    synchronized void failed(int at) {
        avoidUntil[at] = System.nanoTime() + FAILURE_PENALTY_NANOS;
        channels.get(at).resetConnectBackoff(); // gRPC would wait up to two minutes; calls have their own backoff
    }

    synchronized ManagedChannel channel(int at) {
        if (!closed && System.nanoTime() - checkedAt > RENEWAL_CHECK_NANOS) {
            checkedAt = System.nanoTime();
            try {
                renew();
            } catch (IOException | RuntimeException e) {
                System.getLogger("annalsdb")
                    .log(System.Logger.Level.WARNING, "keeping the previous certificates: " + e);
            }
        }
        return channels.get(at);
    }

    private void renew() throws IOException {
        var ca = Pem.read("ca", profile.ca());
        var read = profile.cert() == null ? List.of(ca)
            : List.of(ca, Pem.read("cert", profile.cert()), Pem.read("key", profile.key()));
        if (read.equals(files)) return;
        var tls = TlsChannelCredentials.newBuilder().trustManager(read.get(0).newInput());
        if (profile.cert() != null) tls.keyManager(read.get(1).newInput(), read.get(2).newInput());
        var credentials = tls.build();
        var previous = channels;
        channels = profile.endpoints().stream().map(address -> Grpc.newChannelBuilder("dns:///" + address, credentials)
            .defaultLoadBalancingPolicy("round_robin").directExecutor().disableRetry()
            .maxInboundMessageSize(MAX_MESSAGE_BYTES)
            .keepAliveTime(10, TimeUnit.SECONDS).keepAliveTimeout(5, TimeUnit.SECONDS).build()).toList();
        files = read;
        previous.forEach(ManagedChannel::shutdown); // lets their calls finish
        opened.removeIf(ManagedChannel::isTerminated);
        opened.addAll(channels);
    }

    boolean isClosed() {
        return closed;
    }

    synchronized void close() {
        closed = true;
        opened.forEach(ManagedChannel::shutdownNow);
    }
}
