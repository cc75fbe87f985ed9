package annals

import (
	"context"
	"errors"
	"strings"
	"time"

	"annals.example/annals/internal/pb"
)

// A keySource returns the authorization header for the next attempt. The function and the pointer keep the key out of
// formatted values.
type keySource func(ctx context.Context, deadline time.Time) (*string, error)

// WithAccessKey authenticates with an access key or a JWT instead of the credential of the profile.
func WithAccessKey(key string) Option {
	return func(s *settings) {
		s.accessKey = func(Profile) (keySource, error) { return fixedKey(key, "WithAccessKey") }
	}
}

// WithAccessKeyFunc is [WithAccessKey] for a token that expires. The function is called before every request, possibly
// concurrently, so it should cache its token. If it fails, the call fails with [Unauthenticated] and wraps its error.
func WithAccessKeyFunc(current func(context.Context) (string, error)) Option {
	source := func(ctx context.Context, deadline time.Time) (*string, error) {
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		key, err := current(ctx)
		if err == nil {
			key, err = checkKey(key)
		}
		if err != nil && ctx.Err() != nil {
			return nil, interrupted(ctx.Err())
		} else if err != nil {
			return nil, newError(KindForbidden, Unauthenticated, "the access key callback failed: %w", err)
		}
		header := "Bearer " + key
		return &header, nil
	}
	return func(s *settings) { s.accessKey = func(Profile) (keySource, error) { return source, nil } }
}

func fixedKey(given, origin string) (keySource, error) {
	key, err := checkKey(given)
	if err != nil {
		return nil, newError(KindIncorrect, Config, "%s: %w", origin, err).
			withHint("use a key from 'annals access key create', a JWT or KEY:SECRET, without the word Bearer")
	}
	header := "Bearer " + key
	return func(context.Context, time.Time) (*string, error) { return &header, nil }, nil
}

func checkKey(given string) (string, error) {
	key := strings.TrimSpace(strings.TrimPrefix(given, "\uFEFF"))
	switch {
	case key == "":
		return "", errors.New("the access key is empty")
	case strings.ContainsFunc(key, func(r rune) bool { return r < '!' || r > '~' }):
		return "", errors.New("the access key contains a space or a character that is not printable ASCII")
	case len(key) > 12<<10:
		return "", errors.New("the access key exceeds the maximum size of 12288 bytes")
	}
	return key, nil
}

// An Identity is the caller, as a server sees it.
type Identity struct {
	Principal  string    // such as key:NAME, cert:NAME or jwt:SUBJECT
	Credential string    // a description of the credential, without its secret
	Expires    time.Time // zero if the credential does not expire
	Claims     map[string]EDN
	Grants     []Grant
}

// A Grant is a role for some databases.
type Grant struct {
	Name      string   // empty for the role of a certificate or a key pair
	Role      string   // reader, writer or admin
	Databases []string // names, or prefixes that end with *; empty for all databases
	HasPolicy bool     // a row-level policy restricts the grant
}

// WhoAmI returns the principal that the servers take this client for, and its grants.
func (c *Client) WhoAmI(ctx context.Context) (*Identity, error) {
	var response pb.WhoAmIResponse
	if err := c.pool.call(ctx, c.timeout, "/annals.v1.AccessService/WhoAmI", nil).unary(&pb.WhoAmIRequest{}, &response); err != nil {
		return nil, err
	}
	identity := &Identity{Principal: response.Principal, Credential: response.Credential, Claims: map[string]EDN{}}
	if response.ExpiresMs != 0 {
		identity.Expires = time.UnixMilli(response.ExpiresMs).UTC()
	}
	for _, claim := range response.Claims {
		identity.Claims[claim.Name] = EDN(claim.Edn)
	}
	for _, grant := range response.Grants {
		role := strings.ToLower(strings.TrimPrefix(grant.Role.String(), "ACCESS_ROLE_"))
		identity.Grants = append(identity.Grants, Grant{grant.Name, role, grant.Databases, grant.Policy != nil})
	}
	return identity, nil
}
