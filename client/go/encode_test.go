package annals

import (
	"database/sql"
	"database/sql/driver"
	"net/netip"
	"strings"
	"testing"
	"time"
	stduuid "uuid"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
)

type (
	userID    uuid.UUID
	timestamp time.Time
	price     Decimal
	newYear   struct{ year int }
	valuer    struct{}
)

func (d newYear) In(zone *time.Location) time.Time { return time.Date(d.year, 1, 1, 0, 0, 0, 0, zone) }
func (*valuer) Value() (driver.Value, error)       { return "value", nil }

func TestValuesOfOtherTypesAreConverted(t *testing.T) {
	type user struct {
		ID   int64          `annals:"db/id"`
		Name sql.NullString `annals:"user/name"`
	}
	id := uuid.New()
	for _, pair := range [][2]any{
		{userID(id), id}, {timestamp(instant(7)), instant(7)}, {price{"1.0"}, Decimal{"1.0"}}, {newYear{1970}, instant(0)},
		{valuer{}, "value"}, {netip.IPv6Loopback(), "::1"}, {sql.NullInt64{}, nil}, {uuid.NullUUID{UUID: id, Valid: true}, id},
		{stduuid.UUID(id), id},
		{user{ID: 7}, Entity{"db/id": int64(7)}},
		{user{Name: sql.NullString{Valid: true}}, Entity{"user/name": ""}},
		{
			Patch(Entity{"db/id": 7}, Entity{"a": nil, "b": []byte(nil), "c": []int{}}),
			[]any{Keyword("db/patch"), int64(7), Entity{"a": nil, "b": nil, "c": []any{}}},
		},
	} {
		wire, err := encode(pair[0], 0)
		is(t, err, nil)
		same(t, "value", new(decoder).value(wire), pair[1])
	}
	var nullable sql.Null[userID]
	is(t, store(&nullable, id), nil)
	same(t, "stored", nullable, sql.Null[userID]{V: userID(id), Valid: true})
	is(t, store(&nullable, nil), nil)
	same(t, "valid", nullable.Valid, false)
}

// An earlier release may have sent the first attempt of a transaction.
func TestMapKeysAreOrderedByTheirEncoding(t *testing.T) {
	long := func(length int) Keyword { return Keyword(strings.Repeat("a", length)) }
	entries := Map{}
	for _, key := range []any{Keyword("b"), Keyword("aa"), Keyword("a"), Keyword(""), long(129), long(256), long(127), "a", 7, nil} {
		entries = append(entries, [2]any{key, true})
	}
	wire, err := encode(entries, 0)
	is(t, err, nil)
	previous := ""
	for _, key := range wire.GetMapValue().Keys {
		encoded, _ := proto.Marshal(key)
		same(t, "ascending", previous < string(encoded), true)
		previous = string(encoded)
	}
	_, err = encode(Entity{"\xff": true}, 0)
	is(t, err, InvalidArgument)
}
