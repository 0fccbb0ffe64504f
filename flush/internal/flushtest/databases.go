package flushtest

import (
	"database/sql"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// DatabaseServers are the databases that are reached over a network.
var DatabaseServers = storetest.Kinds[1:]

// ForEachDatabase runs a test on all databases with a real Redis.
func ForEachDatabase(t *testing.T, test func(t *testing.T, env *Env), mappings ...flush.Mapping) {
	t.Helper()
	ForDatabases(t, storetest.Kinds, test, mappings...)
}

// ForDatabases runs a test on the named databases with a real Redis.
func ForDatabases(t *testing.T, names []string, test func(t *testing.T, env *Env), mappings ...flush.Mapping) {
	t.Helper()
	storetest.ForDatabases(t, names, func(t *testing.T, database storetest.Database) {
		test(t, NewEnvOn(t, database, StartRedis(t), mappings...))
	})
}

// ForEachRedis runs a test on SQLite, with a real Redis and with the embedded one.
func ForEachRedis(t *testing.T, test func(t *testing.T, env *Env), mappings ...flush.Mapping) {
	t.Helper()
	t.Run("redis", func(t *testing.T) { test(t, NewEnv(t, StartRedis(t), mappings...)) })
	t.Run("miniredis", func(t *testing.T) { test(t, NewEnv(t, StartMiniredis(t), mappings...)) })
}

// ForEachRedisAndDatabase is for tests in which both Redis and the database matter. MySQL would only repeat MariaDB in them.
func ForEachRedisAndDatabase(t *testing.T, test func(t *testing.T, env *Env), mappings ...flush.Mapping) {
	t.Helper()
	ForEachRedis(t, test, mappings...)
	ForDatabases(t, []string{"PostgreSQL", "MariaDB"}, test, mappings...)
}

// OpenWithoutSettings opens a database as a user of the library may, without the settings of package store.
func OpenWithoutSettings(t *testing.T, driver, source string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, source)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}
