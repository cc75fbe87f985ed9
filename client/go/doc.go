// Package annals is the Go client of Annals, an immutable, time-aware Datalog database.
//
// [Connect] returns a [Client], which hands out [Database] values. Both are safe for concurrent use. The client spreads
// calls over the peer servers, reads the latest commit, resumes broken result streams, and retries a transaction under
// its id so that it commits at most once. It sends the OpenTelemetry span of a call's context as W3C trace context.
//
// [Database.RunTransaction] reads and writes in a serializable transaction.
// [Database.Subscribe] and [Database.Live] subscribe to results that follow the database.
//
// # Values
//
// Values are passed as arguments and are never formatted into query text.
//
//	Annals         results             also accepted
//	string         string
//	boolean        bool
//	long, ref      int64               any integer type
//	double, float  float64, float32
//	bigint         *big.Int
//	bigdec         Decimal
//	instant        time.Time (UTC)     truncated to milliseconds
//	uuid           uuid.UUID           the standard library's uuid.UUID
//	keyword        Keyword
//	symbol         Symbol
//	uri            URI                 *url.URL
//	bytes          []byte
//	tuple, vector  []any               any slice or array
//	set            Set
//	map            Entity, else Map    any map; string keys become keywords
//
// In results and signatures, uuid is github.com/google/uuid. A result can also be stored in the standard type.
//
// A named type is sent as its underlying type, and a type such as sql.NullString as its value or nil. A date such as
// civil.Date is midnight UTC. Any other struct without tags needs a Value (driver.Valuer) or MarshalText method.
//
// # Structs
//
// A result is stored in the field whose `annals:"item/code"` tag names it. A field without a tag matches the name
// without its namespace, ignoring case and punctuation: ?unit-price and :item/unit-price both match UnitPrice.
// A struct that is passed as a value is a map of its tagged fields. Nil fields are omitted, as are zero fields with
// the option omitempty. A zero db/id is omitted too, so the struct is a new entity.
package annals
