package cli

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A slow client writes after the server has rejected it, so it sees only a connection reset.
func TestResetIsTracedToMissingClientCertificate(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.TLS())
	options, err := redis.ParseURL(server.URL())
	require.NoError(t, err)
	options.TLSConfig = &tls.Config{InsecureSkipVerify: true}
	s := &Server{target: &target{server: options}}
	reset := &net.OpError{Op: "write", Err: syscall.ECONNRESET}

	server.Do(t, "CONFIG", "SET", "tls-auth-clients", "no")
	assert.NotContains(t, s.diagnose(reset), certFlag)

	server.Do(t, "CONFIG", "SET", "tls-auth-clients", "yes")
	assert.Contains(t, s.diagnose(reset), certFlag)
}

// With nil RootCAs, the first handshake would load the system CAs within its timeout.
func TestSystemCAsAreLoadedBeforeTheFirstRequest(t *testing.T) {
	t.Parallel()
	system, err := x509.SystemCertPool()
	require.NoError(t, err)

	roots := connectTo(t, "rediss://127.0.0.1").server.TLSConfig.RootCAs

	assert.True(t, system.Equal(roots), "Connect must load the system CAs")
}

func TestExpiredCertificateAdvice(t *testing.T) {
	t.Parallel()
	err := &tls.CertificateVerificationError{Err: x509.CertificateInvalidError{Reason: x509.Expired}}
	assert.Contains(t, certificateAdvice(err), "validity period")
}
