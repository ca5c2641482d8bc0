// Tests of connections with TLS.

package client

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"tenure-compat/harness"
)

// authority signs the certificates of a test and writes them to its directory.
type authority struct {
	t    testing.TB
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t testing.TB) *authority {
	a := &authority{t: t, dir: t.TempDir()}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "test CA"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	a.cert, a.key = template, a.newKey()
	a.cert = a.sign("ca", template, a.key)
	return a
}

func (a *authority) newKey() *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	return key
}

func (a *authority) sign(name string, template *x509.Certificate, key *ecdsa.PrivateKey) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	a.write(name+".pem", "CERTIFICATE", der)
	signed, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return signed
}

func (a *authority) write(name, kind string, der []byte) {
	content := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	if err := os.WriteFile(a.path(name), content, 0o600); err != nil {
		a.t.Fatal(err)
	}
}

func (a *authority) path(name string) string { return filepath.Join(a.dir, name) }

// pair creates a certificate for 127.0.0.1 and its key.
func (a *authority) pair(name string, serial int64) tls.Certificate {
	key := a.newKey()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	a.write(name+".key", "PRIVATE KEY", der)
	a.sign(name, &x509.Certificate{
		SerialNumber: big.NewInt(serial),
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().Add(time.Hour),
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, key)
	pair, err := tls.LoadX509KeyPair(a.path(name+".pem"), a.path(name+".key"))
	if err != nil {
		a.t.Fatal(err)
	}
	return pair
}

func (a *authority) revoke(name string, serial int64) {
	list := &x509.RevocationList{
		Number:                    big.NewInt(1),
		ThisUpdate:                time.Now().Add(-time.Hour),
		NextUpdate:                time.Now().Add(time.Hour),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(serial), RevocationTime: time.Now()}},
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, a.cert, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	// etcd does not accept PEM here.
	if err := os.WriteFile(a.path(name), der, 0o600); err != nil {
		a.t.Fatal(err)
	}
}

func TestTLS(t *testing.T) {
	harness.OneMember(t, "all members would listen on the same port")
	ca := newAuthority(t)
	ca.pair("server", 2)
	good, revoked := ca.pair("good", 3), ca.pair("revoked", 4)
	stranger := newAuthority(t).pair("stranger", 5)
	ca.revoke("crl.der", 4)
	address := harness.FreeAddress()
	harness.StartServer(t,
		"--listen-client-urls={client},https://"+address, "--cert-file="+ca.path("server.pem"),
		"--key-file="+ca.path("server.key"), "--trusted-ca-file="+ca.path("ca.pem"), "--client-cert-auth",
		"--client-crl-file="+ca.path("crl.der"))

	roots := x509.NewCertPool()
	roots.AddCert(ca.cert)
	get := func(wait time.Duration, roots *x509.CertPool, certificates ...tls.Certificate) error {
		client, err := clientv3.New(clientv3.Config{
			Endpoints: []string{"https://" + address},
			TLS:       &tls.Config{RootCAs: roots, Certificates: certificates},
			Logger:    zap.NewNop(),
		})
		if err != nil {
			return err
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(context.Background(), wait)
		defer cancel()
		_, err = client.Get(ctx, "k")
		return err
	}
	if err := get(harness.WaitTimeout, roots, good); err != nil {
		t.Errorf("a client with a certificate: %v", err)
	}
	// The client tries again until its time is over.
	const short = time.Second
	for what, err := range map[string]error{
		"no certificate":            get(short, roots),
		"a revoked certificate":     get(short, roots, revoked),
		"another CA":                get(short, roots, stranger),
		"a server it does not know": get(short, x509.NewCertPool(), good),
	} {
		if err == nil {
			t.Errorf("a client with %s is served", what)
		}
	}
}
