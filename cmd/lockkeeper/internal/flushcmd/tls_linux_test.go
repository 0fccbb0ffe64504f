package flushcmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The server's certificate stands for one from a public CA (GHSA-w722-7wvf-5whx). A process reads the system's CAs only
// once, so the test runs the binary.
func TestVerifyCAWithoutAFileChecksTheHostname(t *testing.T) {
	testcost.Long(t, "two more database servers")
	t.Parallel()
	for kind, tt := range map[sqltest.Kind]struct{ mode, caOption string }{
		sqltest.Postgres: {mode: "sslmode=verify-ca", caOption: "sslrootcert="},
		sqltest.MariaDB:  {mode: "ssl-mode=VERIFY_CA", caOption: "ssl-ca="},
	} {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, kind, sqltest.TLS())
			rightName, _, _ := strings.Cut(server.NewDatabase(t), "?")
			otherName := strings.Replace(rightName, "127.0.0.1", "0.0.0.0", 1) // Linux connects to the loopback address
			file := clitest.WriteFile(t, "f.yaml", "job: j\nmappings:\n"+ownTable)
			migrate := func(url string) clitest.Result {
				env := []string{"SSL_CERT_FILE=" + server.CertFile(), "LOCKKEEPER_DATABASE=" + url}
				return clitest.RunCommand(t, clitest.Command(t, env, "flush", "migrate", "-f", file))
			}

			migrate(otherName+"?"+tt.mode).Assert(t, cli.ExitUnavailable, "", "verify only that CA with "+tt.mode+"&"+tt.caOption+"FILE")
			migrate(otherName+"?"+tt.mode+"&"+tt.caOption+server.CertFile()).Assert(t, cli.ExitOK, "is ready", "")
			migrate(rightName+"?"+tt.mode).Assert(t, cli.ExitOK, "is ready", "")
		})
	}
}
