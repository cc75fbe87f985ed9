package annals

import (
	"log"
	"os"
	"strings"
	"testing"

	"annals.example/annals/internal/pb"
)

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
