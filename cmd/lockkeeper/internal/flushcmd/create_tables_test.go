package flushcmd_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// Logical replication doesn't copy DDL: https://www.postgresql.org/docs/current/logical-replication-restrictions.html
func TestMigrateWarnsOnceOfAPublicationThatIncludesItsTables(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		publishes string
		warns     bool
	}{
		"all tables":   {publishes: "ALL TABLES", warns: true},
		"listed table": {publishes: "TABLE orders"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			url := sqltest.Shared(t, sqltest.Postgres).NewDatabase(t)
			db := storetest.Database{URL: url, BinarySettings: true}.Open(t)
			storetest.Exec(t, db, "CREATE TABLE orders (); CREATE PUBLICATION warehouse FOR "+tt.publishes)
			env := clitest.NewFlushEnv(t, "")
			migrate := func() binarytest.Result {
				return clitest.RunWithEnv(t, []string{"LOCKKEEPER_DATABASE=" + url}, env.Args("migrate")...)
			}

			first := migrate()
			second := migrate()

			assert.Equal(t, first.Code, 0, first.Stderr)
			assert.Equal(t, strings.Contains(first.Stderr, "warehouse"), tt.warns, first.Stderr)
			assert.False(t, strings.Contains(second.Stderr, "warehouse"), second.Stderr)
		})
	}
}
