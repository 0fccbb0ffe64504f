package sqlopen_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// selfSigned returns a private key followed by its client certificate, in PEM form.
func selfSigned(t *testing.T, notAfter time.Time) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)

	yesterday := time.Now().Add(-24 * time.Hour)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "app"}, NotBefore: yesterday, NotAfter: notAfter}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(t, err)

	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	return slices.Concat(keyPEM, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}))
}

// publicFile writes a temporary file that a server under another account can read.
func publicFile(t *testing.T, content []byte) string {
	t.Helper()
	f, err := os.CreateTemp("", "lockkeeper-*.pem")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.Remove(f.Name()) })
	_, err = f.Write(content)
	require.NoError(t, errors.Join(err, f.Chmod(0o644), f.Close()))
	return f.Name()
}

func TestNewConnectionsUseARenewedClientCertificate(t *testing.T) {
	testcost.Long(t, "two more database servers")
	renewed := selfSigned(t, time.Now().Add(time.Hour))
	caFile := publicFile(t, renewed)
	for kind, caFlag := range map[sqltest.Kind]string{sqltest.Postgres: "--ssl_ca_file=", sqltest.MariaDB: "--ssl-ca="} {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, kind, sqltest.TLS(), sqltest.Args(caFlag+caFile))
			file := publicFile(t, selfSigned(t, time.Now().Add(-time.Hour)))
			options := "sslmode=require&sslcert=" + file + "&sslkey=" + file
			db, err := requireParse(t, editURL(t, server.NewDatabase(t), setQuery(options))).Prepare()
			require.NoError(t, err)
			defer db.Close()
			require.Error(t, db.PingContext(t.Context()), "the server must reject the expired certificate")

			require.NoError(t, os.WriteFile(file, renewed, 0o600))

			assert.NoError(t, db.PingContext(t.Context()), "after the renewal")
		})
	}
}
