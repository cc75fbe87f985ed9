// Package annalstest starts an in-memory Annals server for a test. The program is $ANNALS, or else annals on the PATH.
// Every failure ends the test.
package annalstest

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/BurntSushi/toml"

	"annals.example/annals"
)

const startTimeout = time.Minute

// A Server runs `annals dev --memory` on a free loopback port until its test ends.
type Server struct {
	// Profile is the path of its profile, for example for $ANNALS_PROFILE of a program under test.
	Profile string

	t testing.TB
}

// Settings are configuration keys and their values, such as "limits.transaction_datoms": 100.
type Settings map[string]any

// A Key describes an access key. The fields are the arguments of `annals access key create`.
type Key struct {
	Name, Database string
	// Role is "reader", "writer" or "admin". The default is "writer".
	Role string
	// Claims are strings, integers, booleans or [annals.EDN].
	Claims                  map[string]any
	ReadPolicy, WritePolicy string
	Functions               []string
}

// Connect starts a server with the default settings, and returns a client of its administrator.
func Connect(t testing.TB, options ...annals.Option) *annals.Client {
	t.Helper()
	return NewServer(t, nil).Connect(options...)
}

// Start starts a server with the default settings, and returns the path of its profile.
func Start(t testing.TB) string {
	t.Helper()
	return NewServer(t, nil).Profile
}

// NewServer starts a server. The settings may be nil.
func NewServer(t testing.TB, settings Settings) *Server {
	t.Helper()
	directory := t.TempDir()
	server := command("dev", "--memory", "--listen", "127.0.0.1:0", "--data", directory)
	for key, value := range settings {
		server.Args = append(server.Args, fmt.Sprintf("--set=%s=%v", key, value))
	}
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
			return &Server{filepath.Join(directory, "profile.toml"), t}
		}
		printed.WriteString(lines.Text() + "\n")
	}
	t.Fatalf("the server did not become ready:\n%s", &printed)
	return nil
}

// Connect returns a client, which is closed when the test ends. Without [annals.WithAccessKey], it is the administrator.
func (s *Server) Connect(options ...annals.Option) *annals.Client {
	s.t.Helper()
	// LoadProfile would prefer an access key in the environment, which is for another server.
	var profile annals.Profile
	if _, err := toml.DecodeFile(s.Profile, &profile); err != nil {
		s.t.Fatal(err)
	}
	for _, file := range []*string{&profile.CA, &profile.Cert, &profile.Key} {
		if !filepath.IsAbs(*file) {
			*file = filepath.Join(filepath.Dir(s.Profile), *file)
		}
	}
	options = append([]annals.Option{annals.WithProfile(profile)}, options...)
	client, err := annals.Connect(context.Background(), options...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = client.Close() })
	return client
}

// ApplySchema applies a schema file as `annals schema apply` does. It creates the database if it does not exist.
func (s *Server) ApplySchema(database, file string) {
	s.t.Helper()
	if !slices.Contains(strings.Fields(s.run("db", "list")), database) {
		s.run("db", "create", "--", database)
	}
	s.run("schema", "apply", "--yes", "--", database, file)
}

// CreateKey returns a new access key.
func (s *Server) CreateKey(key Key) string {
	s.t.Helper()
	args := []string{"access", "key", "create", "--database=" + key.Database, "--role=" + cmp.Or(key.Role, "writer")}
	for option, call := range map[string]string{"--read-policy=": key.ReadPolicy, "--write-policy=": key.WritePolicy} {
		if call != "" {
			args = append(args, option+call)
		}
	}
	for _, function := range key.Functions {
		args = append(args, "--function="+function)
	}
	for name, value := range key.Claims {
		switch value.(type) {
		case string:
			args = append(args, fmt.Sprintf("--claim=%s=%s", name, value))
		case annals.EDN, bool, int, int32, int64:
			args = append(args, fmt.Sprintf("--claim=%s:=%v", name, value))
		default:
			s.t.Fatalf("the claim %s is a %T; pass a string, an integer, a boolean or annals.EDN", name, value)
		}
	}
	return strings.TrimSpace(s.run(append(args, "--", key.Name)...))
}

// run runs a command as the administrator, and returns its output.
func (s *Server) run(args ...string) string {
	s.t.Helper()
	var errors strings.Builder
	program := command(append([]string{"--profile", s.Profile}, args...)...)
	program.Stderr = &errors
	output, err := program.Output()
	if err != nil {
		s.t.Fatalf("annals failed (%v): %s%s", err, output, &errors)
	}
	return string(output)
}

// command omits the environment variables that are meant for other servers.
func command(args ...string) *exec.Cmd {
	program := exec.Command(cmp.Or(os.Getenv("ANNALS"), "annals"), args...)
	program.Env = slices.DeleteFunc(os.Environ(), func(each string) bool { return strings.HasPrefix(each, "ANNALS_") })
	return program
}
