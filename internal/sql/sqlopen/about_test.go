package sqlopen_test

import (
	"regexp"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
)

func TestDatabaseReportsVersionAndSettings(t *testing.T) {
	type testCase struct {
		url, versionPattern string
		idleForever         bool
		durable             bool // the test servers run without fsync
	}
	postgres := sqltest.Shared(t, sqltest.Postgres).NewDatabase(t)
	mariadb := sqltest.Shared(t, sqltest.MariaDB).NewDatabase(t)
	tests := map[string]testCase{
		"sqlite":   {url: "sqlite:" + t.TempDir() + "/a.db", versionPattern: `^SQLite 3\.\d+\.\d+$`, durable: true},
		"postgres": {url: postgres, versionPattern: `^PostgreSQL \d+\.\d+$`},
		"pooler":   {url: postgres + "&pooler=true", versionPattern: `^PostgreSQL \d+\.\d+$`, idleForever: true},
		"mariadb":  {url: mariadb, versionPattern: `^MariaDB \d+\.\d+\.\d+$`},
	}
	if sqltest.Installed(sqltest.MySQL) {
		mysql := sqltest.Shared(t, sqltest.MySQL).NewDatabase(t)
		tests["mysql"] = testCase{url: mysql, versionPattern: `^MySQL \d+\.\d+\.\d+$`}
	}

	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			parsed := requireParse(t, tt.url)
			db, _, err := parsed.Open(t.Context())
			require.NoError(t, err)
			defer db.Close()

			version := parsed.Version(t.Context(), db)
			settings := parsed.ReadSettings(t.Context(), db)

			assert.True(t, regexp.MustCompile(tt.versionPattern).MatchString(version), version, tt.versionPattern)
			assert.Equal(t, settings.IdleForever, tt.idleForever)
			assert.True(t, settings.Hidden == nil, "all settings must be readable", settings.Hidden)
			assert.Equal(t, len(settings.Loose) == 0, tt.durable, settings.Loose)
			assert.Equal(t, parsed.NetworkFileSystem(), "")
		})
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
		assert.Equal(t, requireParse(t, url).VerifiesLessThanJDBC(), want, url)
	}
}

// Neon's extension defines neon.timeline_id, in pgxn/neon/libpagestore.c.
func TestFsyncIsNotRequiredOnNeon(t *testing.T) {
	withoutFsync := sqltest.Shared(t, sqltest.Postgres).NewDatabase(t)
	parsed := requireParse(t, withoutFsync+"&options=-c%20neon.timeline_id%3Df0")
	db, _, err := parsed.Open(t.Context())
	require.NoError(t, err)
	defer db.Close()

	settings := parsed.ReadSettings(t.Context(), db)

	assert.Equal(t, len(settings.Loose), 0, settings.Loose)
}
