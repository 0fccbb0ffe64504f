package cli

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A slow client writes after the server has refused it, and gets only a reset.
func TestResetBecauseOfAMissingCertificate(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.TLS())
	options, err := redis.ParseURL(server.URL())
	require.NoError(t, err)
	options.TLSConfig = &tls.Config{InsecureSkipVerify: true}
	s := &Server{target: &target{server: options}}
	for _, wantsOne := range []string{"no", "yes"} {
		server.Do(t, "CONFIG", "SET", "tls-auth-clients", wantsOne)
		hint := s.diagnose(&net.OpError{Op: "write", Err: syscall.ECONNRESET})
		if strings.Contains(hint, certFlag) != (wantsOne == "yes") {
			t.Errorf("with tls-auth-clients %s: %s", wantsOne, hint)
		}
	}
}

// With nil RootCAs, the first handshake would load the system CAs within its timeout.
func TestSystemCAsAreLoadedBeforeTheFirstRequest(t *testing.T) {
	t.Parallel()
	system, err := x509.SystemCertPool()
	require.NoError(t, err)
	if !system.Equal(connectTo(t, "rediss://127.0.0.1").server.TLSConfig.RootCAs) {
		t.Error("Connect did not load the system CAs")
	}
}

func TestExpiredCertificateAdvice(t *testing.T) {
	t.Parallel()
	err := &tls.CertificateVerificationError{Err: x509.CertificateInvalidError{Reason: x509.Expired}}
	if advice := certificateAdvice(err); !strings.Contains(advice, "validity period") {
		t.Errorf("got %q, want advice about the validity period", advice)
	}
}
