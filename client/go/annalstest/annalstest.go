// Package annalstest starts an in-memory Annals server for a test.
package annalstest

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/BurntSushi/toml"

	"annals.example/annals"
)

const startTimeout = time.Minute

// Connect starts a server as [Start] does and returns a client, which is closed when the test ends.
func Connect(t testing.TB, options ...annals.Option) *annals.Client {
	t.Helper()
	// LoadProfile would prefer an access key in the environment, which is for another server.
	path, profile := Start(t), annals.Profile{}
	if _, err := toml.DecodeFile(path, &profile); err != nil {
		t.Fatal(err)
	}
	for _, file := range []*string{&profile.CA, &profile.Cert, &profile.Key} {
		if !filepath.IsAbs(*file) {
			*file = filepath.Join(filepath.Dir(path), *file)
		}
	}
	options = append([]annals.Option{annals.WithProfile(profile)}, options...)
	client, err := annals.Connect(context.Background(), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// Start runs `annals dev --memory` on a free loopback port until the test ends, and returns the path of its profile.
// The program is $ANNALS, or else annals on the PATH.
func Start(t testing.TB) string {
	t.Helper()
	directory := t.TempDir()
	program := cmp.Or(os.Getenv("ANNALS"), "annals")
	server := exec.Command(program, "dev", "--memory", "--listen", "127.0.0.1:0", "--data", directory)
	output, err := server.StdoutPipe()
	if err == nil {
		server.Stderr = server.Stdout
		err = server.Start()
	}
	if err != nil {
		t.Fatalf("cannot start the server; put annals on the PATH or set $ANNALS: %v", err)
	}
	kill := func() { _ = server.Process.Kill() }
	t.Cleanup(func() {
		kill()
		_ = server.Wait()
	})
	defer time.AfterFunc(startTimeout, kill).Stop()
	var printed strings.Builder
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "annals is ready") {
			go io.Copy(io.Discard, output)
			return filepath.Join(directory, "profile.toml")
		}
		printed.WriteString(lines.Text() + "\n")
	}
	t.Fatalf("the server did not become ready:\n%s", &printed)
	return ""
}
