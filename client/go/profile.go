package annals

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/BurntSushi/toml"
	"google.golang.org/grpc/credentials"
)

// A Profile specifies where to connect and with which certificate.
type Profile struct {
	Endpoints []string // peer servers or load balancers, as host:port
	CA        string   // PEM file of the CA that signs the server certificates
	Cert      string   // PEM file of the client certificate
	Key       string   // PEM file of the client's private key
}

// LoadProfile reads a TOML profile. Relative paths in it are resolved against its directory.
func LoadProfile(path string) (Profile, error) {
	var profile Profile
	if _, err := toml.DecodeFile(path, &profile); errors.Is(err, fs.ErrNotExist) {
		return profile, newError(KindNotFound, FileNotFound, "cannot read the profile: %w", err).
			withHint("start a server with 'annals dev', or set $ANNALS_PROFILE to a profile")
	} else if err != nil {
		return profile, newError(KindIncorrect, Config, "invalid profile %s: %w", path, err)
	}
	for _, file := range []*string{&profile.CA, &profile.Cert, &profile.Key} {
		if *file != "" && !filepath.IsAbs(*file) {
			*file = filepath.Join(filepath.Dir(path), *file)
		}
	}
	return profile, nil
}

// defaultProfile finds the profile as the command line does.
func defaultProfile() (Profile, error) {
	named, endpoints := os.Getenv("ANNALS_PROFILE"), os.Getenv("ANNALS_ENDPOINTS")
	profile, err := LoadProfile(cmp.Or(named, ".annals/profile.toml"))
	if optional := named == "" && endpoints != ""; err != nil && !(optional && errors.Is(err, FileNotFound)) {
		return profile, err
	}
	if endpoints != "" {
		if strings.ContainsAny(endpoints, `"'`) { // a TOML list; otherwise brackets belong to IPv6 addresses
			endpoints = strings.Trim(endpoints, "[] ")
		}
		profile.Endpoints = strings.FieldsFunc(endpoints, func(r rune) bool { return strings.ContainsRune(`, "'`, r) })
	}
	profile.CA = cmp.Or(os.Getenv("ANNALS_CA"), profile.CA)
	profile.Cert = cmp.Or(os.Getenv("ANNALS_CERT"), profile.Cert)
	profile.Key = cmp.Or(os.Getenv("ANNALS_KEY"), profile.Key)
	return profile, nil
}

// credentials validates the profile and reads its certificates.
func (p Profile) credentials() (credentials.TransportCredentials, error) {
	if len(p.Endpoints) == 0 || p.CA == "" || p.Cert == "" || p.Key == "" {
		return nil, errors.New("endpoints, ca, cert and key are required")
	}
	for _, endpoint := range p.Endpoints {
		if _, _, err := net.SplitHostPort(endpoint); err != nil || strings.Contains(endpoint, "/") {
			return nil, fmt.Errorf("endpoint %q is not of the form host:port", endpoint)
		}
	}
	// The files are read again later, possibly after the program has changed its directory.
	for _, file := range []*string{&p.CA, &p.Cert, &p.Key} {
		absolute, err := filepath.Abs(*file)
		if err != nil {
			return nil, err
		}
		*file = absolute
	}
	config, err := p.tlsConfig()
	if err != nil {
		return nil, err
	}
	creds := &renewing{TransportCredentials: credentials.NewTLS(config), profile: p}
	creds.lastValid.Store(config)
	return creds, nil
}

func (p Profile) tlsConfig() (*tls.Config, error) {
	certificate, err := tls.LoadX509KeyPair(p.Cert, p.Key)
	if err != nil {
		return nil, fmt.Errorf("cert %s and key %s: %w", p.Cert, p.Key, err)
	}
	ca, err := os.ReadFile(p.CA)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("ca %s contains no PEM certificate", p.CA)
	}
	// Present the certificate even if the server asks for another CA, so that its rejection names the cause.
	present := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &certificate, nil }
	return &tls.Config{GetClientCertificate: present, RootCAs: roots}, nil
}

// renewing reads the certificate files for every new connection.
type renewing struct {
	credentials.TransportCredentials
	profile   Profile
	lastValid atomic.Pointer[tls.Config] // used while a renewal has replaced only some of the files
}

func (r *renewing) ClientHandshake(ctx context.Context, host string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if config, err := r.profile.tlsConfig(); err == nil {
		r.lastValid.Store(config)
	}
	return credentials.NewTLS(r.lastValid.Load()).ClientHandshake(ctx, host, raw)
}

func (r *renewing) Clone() credentials.TransportCredentials { return r }
