package annals

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"unicode"

	"annals.example/annals/internal/pb"
)

const (
	maxLoggedWarnings = 1024
	maxExcerptRunes   = 160
)

// A Warning is a likely mistake in a valid request. It does not change the result. By default, it is logged with
// [log/slog], once per recent query.
type Warning struct {
	Code          Code // such as "PULL_TRUNCATED"
	Message       string
	Hint          string // the correction; may be empty
	Position      Position
	Documentation string // the section of the manual that explains the code

	source string // the text that Position refers to
}

// String returns the code, the message, the position and the hint on one line.
func (w Warning) String() string { return w.asError(w.Code).Error() }

// Where returns the line of text at fault with ^^^ under the position, or "" if the cause is not in a text.
func (w Warning) Where() string { return w.asError(w.Code).Where() }

func (w Warning) asError(code Code) *Error {
	return &Error{
		Kind: KindIncorrect, Code: code, Message: w.Message, Hint: w.Hint, Position: w.Position, source: w.source,
		Details: map[string]string{"warning": string(w.Code)},
	}
}

// WithStrictWarnings makes a read, a subscription, a preview or a speculation fail with [StrictWarning] if it has a
// [Warning]. Use it in tests. A commit never fails for that reason.
func WithStrictWarnings() Option {
	return func(s *settings) { s.warnings.isStrict = true }
}

// WithIgnoredWarnings drops the warnings with these codes, such as "PULL_TRUNCATED".
func WithIgnoredWarnings(codes ...Code) Option {
	return func(s *settings) { s.warnings.ignored = append(s.warnings.ignored, codes...) }
}

// WithWarningHandler passes every [Warning] to handle instead of logging it. It can run on any goroutine, including
// that of a [Session], so it must not block.
func WithWarningHandler(handle func(Warning)) Option {
	return func(s *settings) { s.warnings.handle = handle }
}

type warningOptions struct {
	isStrict bool
	ignored  []Code
	handle   func(Warning)
}

// A warningPolicy has the options of a client, and what it has logged recently.
type warningPolicy struct {
	warningOptions

	mutex  sync.Mutex
	logged map[uint64]bool
}

// A warningCollector has the warnings of one read, subscription or transaction.
type warningCollector struct {
	ctx         context.Context
	policy      *warningPolicy
	sources     texts
	isCommitted bool // so strict mode does not apply

	found []Warning
	err   error // set in strict mode
}

func (db *Database) collectWarnings(ctx context.Context, sources texts) warningCollector {
	return warningCollector{ctx: ctx, policy: &db.client.warnings, sources: sources}
}

// add reports the warnings that are new. In strict mode, the first becomes the error.
func (c *warningCollector) add(details ...*pb.WarningDetail) {
	for _, detail := range details {
		w := Warning{
			Code: Code(detail.Code), Message: detail.Message, Hint: detail.Hint, Documentation: detail.Documentation,
			Position: positionOf(detail.Place), source: c.sources.of(detail.Place.GetField()),
		}
		if slices.Contains(c.policy.ignored, w.Code) || slices.Contains(c.found, w) {
			continue
		}
		fails := c.policy.isStrict && !c.isCommitted
		if fails && c.err == nil {
			c.err = w.asError(StrictWarning)
		}
		if c.policy.handle != nil {
			c.policy.handle(w)
		} else if !fails {
			c.log(w)
		}
		c.found = append(c.found, w)
	}
}

func (c *warningCollector) log(w Warning) {
	text := cmp.Or(c.sources.of("query"), c.sources.of("pattern"))
	if w.Position.Field == "pattern" {
		text = w.source
	}
	if !c.policy.claim(w.key(text)) {
		return
	}
	attributes := []any{"code", string(w.Code)}
	if at := w.Position; at.Line > 0 {
		attributes = append(attributes, "position", fmt.Sprintf("%s:%d:%d", at.Field, at.Line, at.Column))
	}
	for _, pair := range [][2]string{{"hint", w.Hint}, {"text", excerpt(text)}, {"documentation", w.Documentation}} {
		if pair[1] != "" {
			attributes = append(attributes, pair[0], pair[1])
		}
	}
	slog.WarnContext(c.ctx, "annals: "+w.Message, attributes...)
}

// key identifies a warning across requests. It omits the digits of the message, which can be those of an entity id.
func (w Warning) key(text string) uint64 {
	hash := fnv.New64a()
	fmt.Fprintln(hash, text, w.Code, w.Position, strings.Join(strings.FieldsFunc(w.Message, unicode.IsDigit), ""))
	return hash.Sum64()
}

// claim records a key, and returns false if it has been logged recently.
func (p *warningPolicy) claim(key uint64) bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.logged[key] {
		return false
	}
	if p.logged == nil || len(p.logged) >= maxLoggedWarnings {
		p.logged = map[uint64]bool{}
	}
	p.logged[key] = true
	return true
}

func excerpt(text string) string {
	line := []rune(strings.Join(strings.Fields(text), " "))
	if len(line) > maxExcerptRunes {
		return string(line[:maxExcerptRunes]) + "..."
	}
	return string(line)
}
