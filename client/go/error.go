package annals

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"annals.example/annals/internal/pb"
)

// ErrNoResult is returned by [One], [Database.Pull] and [Database.Entity] when there is nothing to return.
var ErrNoResult = errors.New("annals: no result")

// A Code identifies the cause of an [Error]. It can be the target of [errors.Is].
type Code string

func (c Code) Error() string { return string(c) }

// A Kind is a class of errors that call for the same reaction. It can be the target of [errors.Is].
type Kind string

func (k Kind) Error() string { return string(k) }

// The kinds of errors.
const (
	KindUnavailable Kind = "unavailable" // no server could respond in time
	KindInterrupted Kind = "interrupted" // the call was cancelled or timed out
	KindIncorrect   Kind = "incorrect"   // the request is invalid
	KindForbidden   Kind = "forbidden"   // the credential, role or policy does not permit the call
	KindUnsupported Kind = "unsupported" // this version does not implement the request
	KindNotFound    Kind = "not-found"   // a database, entity or file does not exist
	KindConflict    Kind = "conflict"    // the request conflicts with the stored data
	KindFault       Kind = "fault"       // the server failed
	KindBusy        Kind = "busy"        // a resource limit was reached
)

// An Error is a failure reported by the server or detected by the client.
type Error struct {
	Kind     Kind
	Code     Code
	Message  string
	Hint     string            // how to fix the error; may be empty
	Details  map[string]string // named facts, such as "attribute" or "tx-id"
	Position Position
	// RequestID identifies the request in the server's logs. It is empty if no server responded.
	RequestID string

	source       string     // the text that Position refers to
	status       codes.Code // as received
	isFromAnnals bool       // and not from gRPC, a proxy or this library
	cause        error
}

// A Position locates an error in a request.
type Position struct {
	Field        string // such as "query" or "inputs[1]"; empty if no field is at fault
	Start, End   int    // byte offsets in the text of the field
	Line, Column int    // counted from 1; 0 if the field is not text
}

func positionOf(at *pb.SourcePlace) Position {
	return Position{at.GetField(), int(at.GetStartByte()), int(at.GetEndByte()), int(at.GetLine()), int(at.GetColumn())}
}

func (e *Error) Error() string {
	text := fmt.Sprintf("annals: %s: %s", string(e.Code), e.Message)
	if e.Position.Line > 0 {
		text += fmt.Sprintf(" (line %d, column %d)", e.Position.Line, e.Position.Column)
	}
	if e.RequestID != "" {
		text += " (request " + e.RequestID + ")"
	}
	if e.Hint != "" {
		text += "; hint: " + e.Hint
	}
	return text
}

// Is reports whether target is the error's [Code] or [Kind].
func (e *Error) Is(target error) bool { return target == e.Code || target == e.Kind }

// Unwrap returns the underlying error, such as [context.Canceled].
func (e *Error) Unwrap() error { return e.cause }

// Where returns the line of text at fault with ^^^ under the position, or "" if the error is not in a text.
func (e *Error) Where() string {
	start, end := e.Position.Start, e.Position.End
	if e.Position.Line == 0 || e.source == "" || start > end || end > len(e.source) {
		return ""
	}
	before := e.source[strings.LastIndexByte(e.source[:start], '\n')+1 : start]
	rest, _, _ := strings.Cut(e.source[start:], "\n")
	rest = strings.TrimSuffix(rest, "\r")
	indent := strings.Map(func(r rune) rune {
		if r == '\t' {
			return r
		}
		return ' '
	}, before)
	width := max(1, utf8.RuneCountInString(rest[:min(end-start, len(rest))]))
	return before + rest + "\n" + indent + strings.Repeat("^", width)
}

func newError(kind Kind, code Code, format string, args ...any) *Error {
	message := fmt.Errorf(format, args...)
	return &Error{Kind: kind, Code: code, Message: message.Error(), cause: errors.Unwrap(message)}
}

func invalid(format string, args ...any) *Error {
	return newError(KindIncorrect, InvalidArgument, format, args...)
}

func (e *Error) withHint(hint string) *Error {
	e.Hint = hint
	return e
}

// isLost reports whether an attempt has ended before its result.
func (e *Error) isLost() bool {
	return e.Code == Unreachable || e.Code == UnknownOutcome || e.Kind == KindInterrupted
}

// isTransient reports whether a retry may succeed. The server's own limit on a stream also ends as "interrupted",
// while the caller still has time.
func (e *Error) isTransient() bool {
	return e.isLost() || e.Kind == KindUnavailable || e.Code == Overloaded
}

func asError(err error) (e *Error) {
	if !errors.As(err, &e) {
		e = newError(KindFault, Internal, "%w", err)
	}
	return e
}

// requestedDelay returns how long the server wants to be left alone. 0.3.0 also spells the detail with hyphens.
func (e *Error) requestedDelay() time.Duration {
	millis, _ := strconv.ParseUint(e.Details["retry_after_ms"], 10, 32)
	return time.Duration(millis) * time.Millisecond
}

// asksToReconnect reports whether the server wants its client to look for another one.
func (e *Error) asksToReconnect() bool { return e.Details["reconnect"] != "" }

// texts has the fields of a request that hold text.
type texts []textField

type textField struct{ name, text string }

// of returns the text of a field, or "".
func (t texts) of(field string) string {
	for _, source := range t {
		if source.name == field {
			return source.text
		}
	}
	return ""
}

// fromStatus converts the error of a gRPC call.
func fromStatus(err error, sources texts) *Error {
	received := status.Convert(err)
	e := foreign(received)
	e.status = received.Code()
	for _, detail := range received.Proto().GetDetails() {
		switch detail.TypeUrl {
		case "type.googleapis.com/google.rpc.ErrorInfo":
			var info errdetails.ErrorInfo
			if proto.Unmarshal(detail.Value, &info) == nil && info.Domain == "annals" {
				facts := info.Metadata
				e.isFromAnnals = true
				e.Kind, e.Code = cmp.Or(Kind(facts["anomaly"]), e.Kind), Code(info.Reason)
				e.Message, e.Hint, e.RequestID, e.Details = received.Message(), facts["hint"], facts["request_id"], facts
				maps.DeleteFunc(facts, func(name, _ string) bool {
					return name == "anomaly" || name == "hint" || name == "span"
				})
			}
		case "type.googleapis.com/annals.v1.ErrorDetail":
			var located pb.ErrorDetail
			if proto.Unmarshal(detail.Value, &located) == nil && located.Place != nil {
				e.Position, e.source = positionOf(located.Place), sources.of(located.Place.Field)
			}
		}
	}
	return e
}

// fromEncodedStatus converts an error within a response.
func fromEncodedStatus(encoded []byte, sources texts) *Error {
	var decoded spb.Status
	if err := proto.Unmarshal(encoded, &decoded); err != nil {
		return newError(KindFault, Internal, "the response is malformed: %w", err)
	}
	return fromStatus(status.ErrorProto(&decoded), sources)
}

// clientErrorPage finds the HTTP status of a proxy's rejection. gRPC gives most of them the code of a broken stream.
var clientErrorPage = regexp.MustCompile(`HTTP status code received from server: (4\d\d)`)

// isEncodingError reports whether gRPC could not encode a request, and so has not sent it.
func isEncodingError(err error) bool {
	return status.Code(err) == codes.Internal && strings.HasPrefix(status.Convert(err).Message(), "grpc: error while marshaling")
}

// foreign classifies a status that comes from the transport or a proxy.
func foreign(received *status.Status) *Error {
	message := received.Message()
	// gRPC preserves only the text of these causes.
	switch {
	case strings.Contains(message, "x509: "), strings.Contains(message, "remote error: tls: "):
		return newError(KindForbidden, Unauthenticated, "%s", message).
			withHint("check ca, cert and key in the profile, and that the server certificate names the endpoint's host")
	case isEncodingError(received.Err()):
		return invalid("%s", message)
	}
	if page := clientErrorPage.FindStringSubmatch(message); page != nil {
		if page[1] == "413" {
			return newError(KindBusy, MessageTooLarge, "%s", message)
		} else if page[1] != "408" && (received.Code() == codes.Unknown || received.Code() == codes.Internal) {
			return invalid("%s", message)
		}
	}
	switch received.Code() {
	case codes.DeadlineExceeded:
		return newError(KindInterrupted, DeadlineExceeded, "%s", message)
	case codes.Unauthenticated:
		return newError(KindForbidden, Unauthenticated, "%s", message)
	case codes.PermissionDenied:
		return newError(KindForbidden, RoleMissing, "%s", message)
	case codes.Unimplemented:
		return newError(KindUnsupported, Unsupported, "%s", message)
	case codes.ResourceExhausted, codes.OutOfRange:
		return newError(KindBusy, MessageTooLarge, "%s", message)
	case codes.Unavailable, codes.Unknown, codes.Internal, codes.Canceled:
		return unreachable(message)
	}
	return newError(KindFault, Internal, "%s", message)
}

func unreachable(reason string) *Error {
	return newError(KindUnavailable, Unreachable, "no peer server responded: %s", reason).
		withHint("check that the server is running, and the endpoints in the profile")
}
