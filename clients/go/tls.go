// TLS with certificate files that are renewed while the program runs.

package tenure

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// TLSFiles names PEM files. They are read again for each connection, so renewed certificates need no restart.
type TLSFiles struct {
	// CA has the certificates of the authorities to trust. If it is empty, those of the system are trusted.
	CA string
	// Cert and Key are the client's certificate and its key. Set both or neither.
	Cert, Key string
}

// DialOption checks the files, and returns an option for the DialOptions of [clientv3.Config]. It replaces the field TLS, and applies
// to all endpoints. If the files are invalid later, for example during their renewal, connections use the last valid ones.
func (f TLSFiles) DialOption() (grpc.DialOption, error) {
	config, err := f.read()
	if err != nil {
		return nil, err
	}
	reloading := &reloadingTLS{TransportCredentials: credentials.NewTLS(config), files: f}
	reloading.last.Store(config)
	return grpc.WithTransportCredentials(reloading), nil
}

func (f TLSFiles) read() (*tls.Config, error) {
	config := &tls.Config{}
	if f.CA != "" {
		pem, err := os.ReadFile(f.CA)
		if err != nil {
			return nil, invalid("reading the CA: %v", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, invalid("%s has no certificate in PEM format", f.CA)
		}
	}
	if (f.Cert == "") != (f.Key == "") {
		return nil, invalid("set both Cert and Key, or neither")
	}
	if f.Cert != "" {
		certificate, err := tls.LoadX509KeyPair(f.Cert, f.Key)
		if err != nil {
			return nil, invalid("reading %s and %s: %v", f.Cert, f.Key, err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config, nil
}

type reloadingTLS struct {
	credentials.TransportCredentials
	files TLSFiles
	last  atomic.Pointer[tls.Config]
}

func (r *reloadingTLS) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if config, err := r.files.read(); err == nil {
		r.last.Store(config)
	}
	return credentials.NewTLS(r.last.Load()).ClientHandshake(ctx, authority, conn)
}

func (r *reloadingTLS) Clone() credentials.TransportCredentials { return r }

// tlsOfEnvironment returns the TLS settings that belong to TENURE_ENDPOINTS. As for the commands, they do not apply to http:// or unix:.
func tlsOfEnvironment(config clientv3.Config) ([]grpc.DialOption, error) {
	files := TLSFiles{CA: os.Getenv("TENURE_CACERT"), Cert: os.Getenv("TENURE_CERT"), Key: os.Getenv("TENURE_CERT_KEY")}
	isPlain := func(endpoint string) bool {
		return strings.HasPrefix(endpoint, "http:") || strings.HasPrefix(endpoint, "unix:")
	}
	if files == (TLSFiles{}) || config.TLS != nil || slices.ContainsFunc(config.Endpoints, isPlain) {
		return nil, nil
	}
	option, err := files.DialOption()
	return []grpc.DialOption{option}, err
}
