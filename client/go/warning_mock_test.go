package annals

import (
	"context"
	"log"
	"os"
	"strings"
	"testing"

	"annals.example/annals/internal/pb"
)

func TestTheStringsOfAnOldServerAreWarnings(t *testing.T) {
	result := rowsAt(9, "")
	result[0].(*pb.ReadResponse).GetHeader().Warnings = []string{"first", "second", "first"}
	m := newMock(t, result)
	var seen []string
	m.db.client.warnings.handle = func(w Warning) { seen = append(seen, w.String()) }
	_, err := Collect[int64](m.db.Query(context.Background(), "[:find ?t]"))
	same(t, "error", err, nil)
	same(t, "warnings", seen, []string{"annals: INCOMPARABLE_TYPES: first", "annals: INCOMPARABLE_TYPES: second"})
}

func TestLoggedWarningsDifferInMoreThanTheirDigits(t *testing.T) {
	var logged strings.Builder
	log.SetOutput(&logged)
	defer log.SetOutput(os.Stderr)
	for _, sources := range []texts{{{"pattern", "[*]"}}, nil} {
		logged.Reset()
		db := offlineDatabase()
		for _, message := range []string{":n/subs of 7 is cut", ":n/tags of 7 is cut", ":n/subs of 1234 is cut"} {
			warnings := db.collectWarnings(background, sources)
			warnings.add(&pb.WarningDetail{Code: "PULL_TRUNCATED", Message: message})
		}
		same(t, "lines", []int{strings.Count(logged.String(), ":n/subs"), strings.Count(logged.String(), ":n/tags")}, []int{1, 1})
	}
}
