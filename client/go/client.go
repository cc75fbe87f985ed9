package annals

import (
	"context"
	"errors"
	"slices"
	"time"

	"annals.example/annals/internal/pb"
)

const defaultTimeout = time.Minute

// A Client is a set of connections to one cluster. Create one per program and share it.
type Client struct {
	pool    *pool
	timeout time.Duration
	level   ReadLevel

	seen       observations
	unknownIDs unknownIDs
}

// An Option configures [Connect].
type Option func(*settings)

type settings struct {
	profile   func() (Profile, error)
	accessKey func(Profile) (keySource, error)
	timeout   time.Duration
	level     ReadLevel
	separate  bool

	routesByDatabase bool
}

// WithProfile connects to explicit endpoints with explicit files or PEM text.
func WithProfile(profile Profile) Option {
	return func(s *settings) { s.profile = func() (Profile, error) { return profile, nil } }
}

// WithProfileFile connects as the profile at path specifies.
func WithProfileFile(path string) Option {
	return func(s *settings) { s.profile = func() (Profile, error) { return LoadProfile(path) } }
}

// WithTimeout limits how long a call waits for its response, or for its next rows, including retries. Time spent in
// the caller's loop does not count. The default is one minute. A context deadline limits the whole call.
func WithTimeout(timeout time.Duration) Option {
	return func(s *settings) { s.timeout = timeout }
}

// Connect returns a client. Connections are opened on first use, and each reads the current certificate files.
//
// By default the profile is the file $ANNALS_PROFILE, or else .annals/profile.toml. The variables ANNALS_ENDPOINTS,
// ANNALS_CA, ANNALS_CERT and ANNALS_KEY override that file or replace it. An access key, from
// ANNALS_ACCESS_KEY or access_key in the file, is used instead of a certificate.
func Connect(ctx context.Context, options ...Option) (*Client, error) {
	if ctx.Err() != nil {
		return nil, interrupted(ctx.Err())
	}
	s := settings{profile: defaultProfile, accessKey: Profile.accessKey, timeout: defaultTimeout}
	for _, option := range options {
		option(&s)
	}
	profile, err := s.profile()
	if err != nil {
		return nil, err
	}
	accessKey, err := s.accessKey(profile)
	if err != nil {
		return nil, err
	}
	if accessKey != nil {
		profile.Cert, profile.Key = "", ""
	}
	pool, err := newPool(profile, accessKey)
	if err != nil {
		return nil, newError(KindIncorrect, Config, "invalid profile: %w", err)
	}
	pool.multiplexes, pool.router.byDatabase = !s.separate, s.routesByDatabase
	return &Client{pool: pool, timeout: s.timeout, level: s.level}, nil
}

// Close closes the connections and cancels the calls in flight.
func (c *Client) Close() error { return c.pool.close() }

// Database returns the current state of the named database. It does not contact a server.
func (c *Client) Database(name string) *Database {
	return &Database{client: c, name: name, timeout: c.timeout, level: c.level}
}

// A CreateOption configures [Client.CreateDatabase].
type CreateOption int

// The options of [Client.CreateDatabase].
const (
	IfNotExists  CreateOption = iota + 1 // succeed if the database exists with the same options
	SchemaOnRead                         // declare attributes on first use
	NoHistory                            // discard superseded values
)

// CreateDatabase creates a database and returns it.
func (c *Client) CreateDatabase(ctx context.Context, name string, options ...CreateOption) (*Database, error) {
	keepHistory := !slices.Contains(options, NoHistory)
	request := &pb.CreateDatabaseRequest{
		Name:        name,
		IfNotExists: slices.Contains(options, IfNotExists),
		Options:     &pb.DatabaseOptions{KeepHistory: &keepHistory},
	}
	if slices.Contains(options, SchemaOnRead) {
		request.Options.SchemaFlexibility = pb.SchemaFlexibility_SCHEMA_FLEXIBILITY_READ
	}
	var response pb.CreateDatabaseResponse
	call := c.pool.call(ctx, c.timeout, "/annals.v1.DatabaseService/CreateDatabase", nil)
	// A retry may find that an unanswered attempt has created it, so DBExists then means that it has other options.
	call.onDoubt = func() { request.IfNotExists = true }
	if err := call.unary(request, &response); errors.Is(err, DBExists) {
		return nil, err
	} else if err != nil {
		return nil, call.catalogOutcome(err)
	}
	c.seen.record(name, basis{incarnation: response.Database.GetIncarnation(), t: response.Database.GetT()}, 0)
	return c.Database(name), nil
}

// DeleteDatabase deletes a database and its history.
func (c *Client) DeleteDatabase(ctx context.Context, name string) error {
	call := c.pool.call(ctx, c.timeout, "/annals.v1.DatabaseService/DeleteDatabase", nil)
	err := call.unary(&pb.DeleteDatabaseRequest{Name: name}, &pb.DeleteDatabaseResponse{})
	if err != nil && !(errors.Is(err, DBNotFound) && call.inDoubt) {
		return call.catalogOutcome(err)
	}
	// No database has this incarnation, so a peer server that still knows the name catches up before it reads.
	c.seen.record(name, basis{incarnation: make([]byte, 16)}, 0)
	return nil
}

// ListDatabases returns the names of all databases in order. The list is linearizable at every read level.
func (c *Client) ListDatabases(ctx context.Context) ([]string, error) {
	var response pb.ListDatabasesResponse
	call := c.pool.call(ctx, c.timeout, "/annals.v1.DatabaseService/ListDatabases", nil)
	if err := call.unary(&pb.ListDatabasesRequest{}, &response); err != nil {
		return nil, err
	}
	names := make([]string, len(response.Databases))
	for i, database := range response.Databases {
		names[i] = database.Name
	}
	return names, nil
}
