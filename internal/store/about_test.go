package store_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
)

// TestAbout: each database tells its version, and ReadSettings notices sessions without limits, as behind a pooler.
func TestAbout(t *testing.T) {
	postgres := sqltest.Shared(t, sqltest.Postgres).NewDatabase(t)
	tests := []struct {
		url, version string
		idleForever  bool
	}{
		{"sqlite:" + t.TempDir() + "/a.db", `^SQLite 3\.\d+\.\d+$`, false},
		{postgres, `^PostgreSQL \d+\.\d+$`, false},
		{postgres + "&pooler=true", `^PostgreSQL \d+\.\d+$`, true},
		{sqltest.Shared(t, sqltest.MariaDB).NewDatabase(t), `^MariaDB \d+\.\d+\.\d+$`, false},
	}
	if sqltest.Installed(sqltest.MySQL) {
		tests = append(tests, tests[3])
		tests[4].url, tests[4].version = sqltest.Shared(t, sqltest.MySQL).NewDatabase(t), `^MySQL \d+\.\d+\.\d+$`
	}
	for _, tt := range tests {
		d, err := store.Parse(tt.url)
		require.NoError(t, err)
		db, _, err := d.Open(t.Context())
		require.NoError(t, err)
		defer db.Close()
		version, settings := d.Version(t.Context(), db), d.ReadSettings(t.Context(), db)
		if !regexp.MustCompile(tt.version).MatchString(version) || settings.IdleForever != tt.idleForever || settings.Hidden != nil {
			t.Errorf("%s: %q, %+v", d, version, settings)
		}
		loose := settings.Loose // the servers of the tests do not wait for the disk
		assert.Equal(t, len(loose) == 0, strings.HasPrefix(tt.url, "sqlite:"), d, loose)
		assert.Equal(t, d.NetworkFileSystem(), "", d)
	}
}

// See https://mariadb.com/kb/en/using-tls-ssl-with-mariadb-java-connector/.
func TestVerifiesLessThanJDBC(t *testing.T) {
	for url, want := range map[string]bool{
		"jdbc:mariadb://u@h/d?useSsl=true":                     true,
		"jdbc:mariadb://u@h/d?useSSL=1":                        true,
		"jdbc:mariadb://u@h/d?useSsl=true&sslMode=verify-full": false,
		"jdbc:mariadb://u@h/d?useSsl=true&ssl-ca=ca.pem":       false,
		"jdbc:mariadb://u@h/d?useSsl=false":                    false,
		"jdbc:mysql://u@h/d?useSSL=true":                       false,
		"sqlite:app.db":                                        false,
	} {
		d, err := store.Parse(url)
		require.NoError(t, err, url)
		assert.Equal(t, d.VerifiesLessThanJDBC(), want, url)
	}
}
