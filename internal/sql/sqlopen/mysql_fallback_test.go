package sqlopen_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
)

// The server offers TLS, but only with a cipher that crypto/tls lacks:
// https://pkg.go.dev/crypto/tls#pkg-constants
func TestURLWithoutTLSModeSurvivesFailedHandshake(t *testing.T) {
	unsupported := sqltest.Args("--tls-version=TLSv1.2", "--ssl-cipher=ECDHE-ECDSA-AES256-SHA384")
	base := sqltest.Start(t, sqltest.MariaDB, sqltest.TLS(), unsupported).NewDatabase(t)

	assertQuery(t, base, "SELECT @@have_ssl", "YES")
	assertOpenFails(t, base+"?ssl-mode=REQUIRED", "handshake failure")
}
