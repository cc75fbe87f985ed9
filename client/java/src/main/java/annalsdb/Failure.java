package annalsdb;

import annalsdb.internal.ErrorDetail;
import annalsdb.internal.SourcePlace;
import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import java.io.Serializable;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;

/** The content of an error. The field is the part of the request at fault, or "". */
record Failure(String kind, String code, String message, String hint, Map<String, String> details, String where,
    String field) implements Serializable {
    /** The HTTP status of a proxy's rejection, if gRPC gives it the code of a broken stream. */
    private static final Pattern PERMANENT_PAGE = Pattern.compile("HTTP status code (?!40[1348]|429)(4\\d\\d)");

    Failure(String kind, String code, String message, String hint) {
        this(kind, code, message, hint, Map.of(), "", "");
    }

    static AnnalsException invalid(String message) {
        return new Failure("incorrect", "INVALID_ARGUMENT", message, null).exception();
    }

    static Failure unreachable(String reason) {
        return new Failure("unavailable", "UNREACHABLE", "no peer server responded: " + reason,
            "check that the server is running, and the endpoints in the profile");
    }

    static Failure timedOut() {
        return new Failure("interrupted", "DEADLINE_EXCEEDED", "no response in time", null);
    }

    static Failure cancelled(String message) {
        return new Failure("interrupted", "CANCELLED", message, null);
    }

    /** Converts an encoded google.rpc.Status. */
    static Failure of(ByteString encoded, Map<String, String> sources) {
        try {
            var error = StatusProto.toStatusRuntimeException(com.google.rpc.Status.parseFrom(encoded));
            return of(error.getStatus(), error.getTrailers(), sources);
        } catch (InvalidProtocolBufferException | IllegalArgumentException malformed) {
            return new Failure("fault", "INTERNAL", "the server sent a malformed error: " + malformed, null);
        }
    }

    /** Converts a status. The sources map the fields of the request to the text that they hold. */
    static Failure of(Status status, Metadata trailers, Map<String, String> sources) {
        return fromAnnals(status, trailers, sources).orElseGet(() -> foreign(status));
    }

    /** As {@code of}, but empty if the status comes from the transport or a proxy. */
    static Optional<Failure> fromAnnals(Status status, Metadata trailers, Map<String, String> sources) {
        ErrorInfo info = null;
        var place = SourcePlace.getDefaultInstance();
        try {
            var received = StatusProto.fromStatusAndTrailers(status, trailers);
            for (var detail : received.getDetailsList()) {
                if (detail.is(ErrorInfo.class)) info = detail.unpack(ErrorInfo.class);
                if (detail.is(ErrorDetail.class)) place = detail.unpack(ErrorDetail.class).getPlace();
            }
            if (info == null || !info.getDomain().equals("annals")) return Optional.empty();
            var facts = new HashMap<>(info.getMetadataMap());
            String kind = Objects.requireNonNullElse(facts.remove("anomaly"), "fault"), hint = facts.remove("hint");
            facts.remove("span");
            return Optional.of(new Failure(kind, info.getReason(), received.getMessage(), hint, Map.copyOf(facts),
                mark(place, sources), place.getField()));
        } catch (InvalidProtocolBufferException | IllegalArgumentException malformed) {
            return Optional.empty();
        }
    }

    /** Classifies a status that comes from the transport or a proxy. */
    static Failure foreign(Status status) {
        String message = status.getDescription() + (status.getCause() == null ? "" : ": " + status.getCause());
        for (var cause = status.getCause(); cause != null; cause = cause.getCause()) {
            if (cause instanceof SSLException
                && cause.toString().matches("(?is).*(certificate|alert|PKIX|engine problem).*")) {
                return new Failure("forbidden", "UNAUTHENTICATED", message,
                    "check ca, cert and key in the profile, and that the server certificate names the endpoint's host");
            }
        }
        var page = PERMANENT_PAGE.matcher(message);
        if (page.find()) {
            return page.group(1).equals("413") ? new Failure("busy", "MESSAGE_TOO_LARGE", message, null)
                : new Failure("incorrect", "INVALID_ARGUMENT", message, null);
        }
        return switch (status.getCode()) {
            case OK -> unreachable("the stream ended early");
            case UNAVAILABLE, UNKNOWN, INTERNAL, CANCELLED -> unreachable(message);
            case DEADLINE_EXCEEDED -> timedOut();
            case UNAUTHENTICATED -> new Failure("forbidden", "UNAUTHENTICATED", message, null);
            case PERMISSION_DENIED -> new Failure("forbidden", "ROLE_MISSING", message, null);
            case UNIMPLEMENTED -> new Failure("unsupported", "UNSUPPORTED", message, null);
            case RESOURCE_EXHAUSTED, OUT_OF_RANGE -> new Failure("busy", "MESSAGE_TOO_LARGE", message, null);
            default -> new Failure("fault", "INTERNAL", message, null);
        };
    }

    private static String mark(SourcePlace place, Map<String, String> sources) {
        var text = ByteString.copyFromUtf8(sources.getOrDefault(place.getField(), ""));
        if (place.getLine() == 0 || text.isEmpty() || place.getEndByte() > text.size()) return "";
        String before = text.substring(0, place.getStartByte()).toStringUtf8();
        before = before.substring(before.lastIndexOf('\n') + 1);
        String marked = firstLine(text.substring(place.getStartByte(), place.getEndByte()));
        return before + firstLine(text.substring(place.getStartByte())) + "\n" + before.replaceAll("[^\t]", " ")
            + "^".repeat(Math.max(1, marked.codePointCount(0, marked.length())));
    }

    private static String firstLine(ByteString text) {
        return text.toStringUtf8().lines().findFirst().orElse("");
    }

    /** Returns this failure with a hint if it is a timeout, because a server may have waited for the transactors. */
    Failure ofRead() {
        if (hint != null || !code.equals("DEADLINE_EXCEEDED")) return this;
        return new Failure(kind, code, message, "increase the timeout; if the transactors have no majority, "
            + "ReadLevel.SESSION reads possibly stale data", details, where, field);
    }

    /** Returns how long the server wants to be left alone. 0.3.0 also spells the detail with hyphens. */
    long requestedDelayNanos() {
        String millis = details.getOrDefault("retry_after_ms", "");
        return millis.matches("\\d{1,9}") ? TimeUnit.MILLISECONDS.toNanos(Long.parseLong(millis)) : 0;
    }

    /** Returns whether a new connection to the same endpoint may reach a better server. */
    boolean asksToReconnect() {
        return details.containsKey("reconnect");
    }

    String text() {
        String request = details.get("request_id");
        return code + ": " + message + (request == null ? "" : " (request " + request + ")")
            + (hint == null ? "" : "; hint: " + hint);
    }

    AnnalsException exception() {
        return switch (kind) {
            case "unavailable" -> new UnavailableException(this);
            case "interrupted" -> new CallInterruptedException(this);
            case "incorrect" -> new IncorrectException(this);
            case "forbidden" -> new ForbiddenException(this);
            case "unsupported" -> new UnsupportedException(this);
            case "not-found" -> new NotFoundException(this);
            case "conflict" -> new ConflictException(this);
            case "busy" -> new BusyException(this);
            default -> new FaultException(this);
        };
    }
}
