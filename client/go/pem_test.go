package annals_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

func TestAProfileCanHoldPEMTextAndNeverShowsAKey(t *testing.T) {
	profile := must(annals.LoadProfile(annalstest.Start(t)))
	for _, field := range []*string{&profile.CA, &profile.Cert, &profile.Key} {
		*field = string(must(os.ReadFile(*field)))
	}
	client := must(annals.Connect(ctx, annals.WithProfile(profile)))
	defer client.Close()

	lines := strings.Split(profile.Key, "\n")
	var printed strings.Builder
	show := func(value any) {
		fmt.Fprintf(&printed, "%v %+v %#v %s\n", value, value, value, value)
		slog.New(slog.NewJSONHandler(&printed, nil)).Info("", "value", value)
	}
	fails := func(options ...annals.Option) {
		_, err := annals.Connect(ctx, options...)
		equal(t, err != nil, true)
		for ; err != nil; err = errors.Unwrap(err) {
			show(err)
		}
	}
	show(profile)
	show(&profile)
	show(client) // before its first call, whose health checks would race with fmt
	equal(t, strings.HasPrefix(must(client.WhoAmI(ctx)).Principal, "cert:"), true)
	for _, value := range []string{strings.Join(lines[:3], "\n"), strings.Join(lines[1:4], ""), "me:" + lines[2]} {
		fails(annals.WithProfileFile(value))
		fails(annals.WithProfile(annals.Profile{Endpoints: []string{value}, CA: profile.CA}))
		fails(annals.WithProfile(annals.Profile{Endpoints: profile.Endpoints, CA: value}))
		fails(annals.WithProfile(annals.Profile{Endpoints: profile.Endpoints, CA: profile.CA, Key: value}))
		fails(annals.WithProfile(annals.Profile{Endpoints: profile.Endpoints, CA: profile.CA, Cert: profile.Cert, Key: value}))
	}
	fails(annals.WithProfile(profile), annals.WithAccessKey(profile.Key))
	if strings.Contains(printed.String(), lines[2][:16]) {
		t.Errorf("the key is shown:\n%s", &printed)
	}
}
