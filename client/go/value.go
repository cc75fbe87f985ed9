package annals

import (
	"math/big"
	"regexp"
	"strconv"
)

// An Entity is a map from attribute names, such as "item/code", to values.
type Entity = map[string]any

// A Keyword is a name such as "color/red", written without the colon.
type Keyword string

// A Symbol is an EDN symbol.
type Symbol string

// A URI is a value of an attribute of type uri.
type URI string

// A Char is an EDN character.
type Char rune

// EDN is text that the server parses: rules, a pull pattern or a whole transaction. Never build it from user input.
type EDN string

// A Set is a collection of distinct values in no particular order.
type Set []any

// A Map is a map whose keys are not all keywords, as pairs of key and value.
type Map [][2]any

// A Tagged is an EDN tagged value.
type Tagged struct {
	Tag   string
	Value any
}

// A Lookup identifies the entity that has a value of a unique attribute.
type Lookup struct {
	Attribute string
	Value     any
}

// A Datom is one fact: entity, attribute, value, transaction, and whether it was asserted or retracted.
type Datom struct {
	E     int64
	A     Keyword
	V     any
	Tx    int64
	Added bool
}

// A LogEntry is a datom with the t of its transaction.
type LogEntry struct {
	T int64
	Datom
}

// A Decimal is an exact decimal number that keeps its scale. The zero value is 0. It has no arithmetic: use
// [Decimal.Rat], or read results into any decimal type that implements [encoding.TextUnmarshaler].
type Decimal struct{ text string }

var decimalSyntax = regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]{1,6})?$`)

// ParseDecimal parses text such as "9.50" or "1E+30".
func ParseDecimal(text string) (Decimal, error) {
	if !decimalSyntax.MatchString(text) {
		return Decimal{}, invalid("%q is not a decimal number", text)
	}
	return Decimal{text}, nil
}

// MustDecimal is like [ParseDecimal] but panics on invalid text. It is meant for constants.
func MustDecimal(text string) Decimal {
	d, err := ParseDecimal(text)
	if err != nil {
		panic(err)
	}
	return d
}

func (d Decimal) String() string {
	if d.text == "" {
		return "0"
	}
	return d.text
}

// Rat returns the exact value, or nil if the exponent exceeds what [big.Rat] parses.
func (d Decimal) Rat() *big.Rat {
	r, _ := new(big.Rat).SetString(d.String())
	return r
}

// Float64 returns the nearest float64, which is infinite if d is out of range.
func (d Decimal) Float64() float64 {
	f, _ := strconv.ParseFloat(d.String(), 64)
	return f
}

// MarshalText implements [encoding.TextMarshaler].
func (d Decimal) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (d *Decimal) UnmarshalText(text []byte) (err error) {
	*d, err = ParseDecimal(string(text))
	return err
}
