package annalsdb;

import com.google.protobuf.Message;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Grpc;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.function.Supplier;

/**
 * One operation with all its attempts. It owns the retry policy. Only {@link #send} and {@link #cancel} are
 * thread-safe.
 */
final class Call<R extends Message> {
    /** Three of the heartbeats of an idle live stream. */
    static final Duration MAX_SILENCE = Duration.ofSeconds(30);
    static final Metadata.Key<String> AUTHORIZATION =
        Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

    private static final long MIN_BACKOFF_NANOS = TimeUnit.MILLISECONDS.toNanos(50);
    private static final long MAX_BACKOFF_NANOS = TimeUnit.SECONDS.toNanos(1);
    private static final String SUSPENDED = "suspended by the client";

    final Lease lease;
    /** An attempt was unanswered, so it may take effect. */
    boolean inDoubt;
    /** False if the latest attempt reached no server, or was an endless stream that Annals rejected at once. */
    boolean wasSent;
    /** The text in the fields of the request, for marking the position of an error. */
    Map<String, String> sources = Map.of();
    /** The query or pattern of a read, or null. If its latest run was short, the first attempt may be multiplexed. */
    String text;
    /** Receives the error of each attempt, including the last. */
    Consumer<Failure> onFailure = failure -> {};
    /** Receives the error of each attempt before the next one starts. */
    Consumer<Failure> onRetry = failure -> {};

    private final Pool pool;
    private final String method;
    private final R prototype;
    private final Context context = Context.current();
    private final Metadata trace = traceHeaders();
    /** By route, as requested by its last error. */
    private final Map<Route, Long> notBefore = new HashMap<>();
    private final CountDownLatch cancelled = new CountDownLatch(1);
    private volatile Attempt attempt;
    private Duration timeout;
    private boolean endless;
    /** How often every route has failed in the current {@link #receive}. */
    private int rounds;

    private record End(Status status, Metadata trailers) {}

    private final class Attempt extends ClientCall.Listener<R> implements IdleResults.Result {
        final BlockingQueue<Object> events = new LinkedBlockingQueue<>(); // bounded by request()
        final ClientCall<Message, R> call;
        final Route route = lease.route;
        final IdleResults idle = route.idleResults;
        final ShortReads.Run run = text == null ? null : pool.shortReads.start(text);
        boolean responded;
        volatile boolean closed;

        Attempt(ClientCall<Message, R> call) {
            this.call = call;
        }

        @Override
        public void onMessage(R message) {
            if (run != null) run.add(message);
            events.add(message);
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            closed = true;
            idle.remove(this);
            events.add(new End(status, trailers));
        }

        @Override
        public void suspend() {
            synchronized (Call.this) {
                call.cancel(SUSPENDED, null);
            }
        }
    }

    Call(Pool pool, Duration timeout, String method, R prototype) {
        this.pool = pool;
        this.timeout = timeout;
        this.method = "annals.v1." + method;
        this.prototype = prototype;
        lease = new Lease(Lease.Kind.of(method));
    }

    static Metadata traceHeaders() {
        var headers = new Metadata();
        W3CTraceContextPropagator.getInstance().inject(io.opentelemetry.context.Context.current(), headers,
            (carrier, name, value) -> carrier.put(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER), value));
        return headers;
    }

    /** Restores the interrupt of the current thread, and returns the error for it. */
    static AnnalsException interrupted() {
        Thread.currentThread().interrupt();
        return Failure.cancelled("the thread was interrupted").exception();
    }

    /** Makes the call retry without a deadline. An attempt fails if the server is silent for the given time. */
    void retryEndlessly(Duration silence) {
        endless = true;
        timeout = silence;
    }

    /** Sends an idempotent request until it gets a response or a permanent error. */
    R unary(Message request) {
        return unary(() -> request);
    }

    /** As {@link #unary(Message)}, for a request that depends on {@link #inDoubt}. */
    R unary(Supplier<Message> request) {
        return receive(MethodDescriptor.MethodType.UNARY, () -> send(request.get(), true), response -> true);
    }

    /** Sends a request on the current attempt, if there is one. */
    synchronized void send(Message request, boolean last) {
        var current = attempt;
        if (current == null) return;
        current.call.sendMessage(request);
        if (last) current.call.halfClose();
    }

    /** Returns the next wanted response. On each new attempt, {@code start} sends what is still unanswered. */
    R receive(MethodDescriptor.MethodType type, Runnable start, Predicate<R> wanted) {
        long deadline = nextDeadline();
        if (attempt != null) attempt.idle.remove(attempt);
        lease.tried.clear();
        rounds = 0;
        try {
            while (true) {
                checkCancelled();
                if (attempt == null) {
                    open(type, deadline);
                    start.run();
                    checkCancelled();
                }
                if (endless) deadline = nextDeadline();
                var current = attempt;
                Object event = current.events.poll(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
                if (event == null) event = new End(Status.DEADLINE_EXCEEDED, new Metadata());
                if (event instanceof End end) {
                    if (SUSPENDED.equals(end.status().getDescription())) abandon();
                    else retry(end, type != MethodDescriptor.MethodType.UNARY, deadline);
                    continue;
                }
                current.responded = true;
                current.call.request(1);
                @SuppressWarnings("unchecked")
                R response = (R) event;
                if (wanted.test(response)) return response;
            }
        } catch (InterruptedException e) {
            inDoubt |= attempt != null;
            throw interrupted();
        } catch (AnnalsException e) {
            inDoubt |= attempt != null; // cancelled with an attempt in flight
            throw e;
        } finally {
            if (Thread.currentThread().isInterrupted() || cancelled.getCount() == 0) abandon();
        }
    }

    /** Allows the stream to be suspended until the next {@link #receive}, which then starts another attempt. */
    void markIdle() {
        var current = attempt;
        if (current == null || current.closed) return;
        current.idle.add(current);
        if (current.closed) current.idle.remove(current);
    }

    private long nextDeadline() {
        return System.nanoTime() + TimeUnit.NANOSECONDS.convert(timeout);
    }

    private void open(MethodDescriptor.MethodType type, long deadline) {
        var descriptor = MethodDescriptor
            .newBuilder(ProtoUtils.<Message>marshaller(prototype), ProtoUtils.marshaller(prototype))
            .setType(type).setFullMethodName(method).build();
        // A stream has no deadline of its own, because time in the caller's loop does not count.
        var options = type != MethodDescriptor.MethodType.UNARY ? CallOptions.DEFAULT
            : CallOptions.DEFAULT.withDeadlineAfter(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
        var headers = new Metadata();
        headers.merge(trace);
        if (pool.accessKey != null) headers.put(AUTHORIZATION, "Bearer " + pool.accessKey.current());
        var marked = options.withOption(Lease.KEY, lease)
            .withOption(Multiplexer.SHORT, text != null && pool.shortReads.contains(text));
        context.run(() -> attempt = new Attempt(pool.newCall(descriptor, marked)));
        text = null;
        wasSent = true;
        attempt.call.start(attempt, headers);
        attempt.call.request(3); // a header, a chunk and a trailer
    }

    /** Prepares the next attempt, or throws the error that ends the call. */
    private void retry(End end, boolean isStream, long deadline) throws InterruptedException {
        var ended = attempt;
        boolean responded = ended.responded;
        abandon(); // first, so that it cannot get a connection after this check
        wasSent = responded || ended.call.getAttributes().get(Grpc.TRANSPORT_ATTR_REMOTE_ADDR) != null;
        var fromAnnals = Failure.fromAnnals(end.status(), end.trailers(), sources);
        var failure = fromAnnals.orElseGet(() -> Failure.foreign(end.status()));
        if (endless && !responded && fromAnnals.isPresent() && Outcomes.rejectsStream(failure)) wasSent = false;
        if (failure.asksToReconnect()) pool.connections.reconnect(lease);
        onFailure.accept(failure);
        if (Outcomes.isFinal(failure.details())) throw failure.exception();
        inDoubt |= wasSent && Outcomes.isUnanswered(failure, fromAnnals.isPresent(), isStream, responded);
        if (failure.details().containsKey("cancelled-by")) throw failure.exception(); // stopped with `annals cancel`
        boolean renewable = pool.accessKey != null || endless && responded;
        if (renewable && end.status().getCode() == Status.Code.UNAUTHENTICATED) {
            if (!responded) throw failure.exception();
            // The credential expired or was revoked during a stream. The next attempt may have a new one.
            onRetry.accept(failure);
            return;
        }
        boolean interrupted = failure.kind().equals("interrupted");
        boolean lost = interrupted || failure.code().equals("UNREACHABLE") || failure.code().equals("UNKNOWN_OUTCOME");
        if (interrupted && !wasSent) failure = Failure.unreachable("timed out while connecting");
        if (lease.kind == Lease.Kind.READ) failure = failure.ofRead();
        // Another server may accept the certificate or have the requested t, but waiting does not help.
        boolean oneRound = failure.code().equals("UNAUTHENTICATED") || !endless
            && failure.code().equals("BASIS_NOT_REACHED") && end.status().getCode() == Status.Code.OUT_OF_RANGE;
        if (!(lost || oneRound || failure.kind().equals("unavailable") || failure.code().equals("OVERLOADED"))) {
            throw failure.exception();
        }
        checkCancelled();
        onRetry.accept(failure);
        // A healthy server ends some of its streams if it has more than the others.
        boolean isMoved = lease.kind.isStream() && failure.code().equals("DRAINING") && failure.asksToReconnect();
        if (!isMoved) pool.connections.fail(lease, fromAnnals.isEmpty() || failure.asksToReconnect());
        boolean isRoundOver = pool.connections.leave(lease);
        if (isRoundOver && oneRound) throw failure.exception();
        pause(failure, ended.route, isRoundOver, deadline);
    }

    /** Waits after a round of routes, and for as long as the next route has asked. */
    private void pause(Failure failure, Route failed, boolean isRoundOver, long deadline) throws InterruptedException {
        long now = System.nanoTime(), delay = failure.requestedDelayNanos();
        notBefore.put(failed, now + delay + ThreadLocalRandom.current().nextLong(delay / 2 + 1));
        notBefore.values().removeIf(time -> time - now <= 0);
        // Without a delay, the next attempt chooses as it starts, so that calls that fail together see each other.
        long pause = notBefore.isEmpty() ? 0 : notBefore.getOrDefault(pool.connections.assign(lease), now) - now;
        if (isRoundOver) {
            long limit = Math.min(MIN_BACKOFF_NANOS << Math.min(rounds++, 10), MAX_BACKOFF_NANOS);
            pause = Math.max(pause, ThreadLocalRandom.current().nextLong(limit / 2, limit));
        }
        cancelled.await(endless ? pause : Math.min(pause, deadline - now), TimeUnit.NANOSECONDS);
        // A shorter attempt could only hide this failure.
        if (!endless && deadline - System.nanoTime() < MIN_BACKOFF_NANOS) throw failure.exception();
    }

    /** Throws if the call, its gRPC context or the client has ended. */
    void checkCancelled() {
        if (context.getDeadline() != null && context.getDeadline().isExpired()) throw Failure.timedOut().exception();
        if (cancelled.getCount() == 0 || context.isCancelled() || pool.isClosed()) {
            throw Failure.cancelled(pool.isClosed() ? "the client is closed" : "the call was cancelled").exception();
        }
    }

    private synchronized void abandon() {
        if (attempt != null) attempt.call.cancel("abandoned by the client", null);
        attempt = null;
    }

    /** Ends the call, and wakes the thread that waits for it. */
    void cancel() {
        cancelled.countDown();
        var current = attempt;
        if (current != null) current.events.add(new End(Status.CANCELLED, new Metadata()));
    }

    /** Cancels the call on the server. The thread that uses the call must not be waiting for it. */
    void close() {
        cancelled.countDown();
        abandon();
    }
}
