package flushtest

import (
	"database/sql"
	"net/url"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// DatabaseServers are the databases that are reached over a network.
var DatabaseServers = storetest.Kinds[1:]

// ForEachDatabase runs a test on all databases with a real Redis.
func ForEachDatabase(t *testing.T, test func(t *testing.T, env *Env), mappings ...flush.Mapping) {
	t.Helper()
	ForDatabases(t, storetest.Kinds, test, mappings...)
}

// ForDatabases runs a test on the named databases with a real Redis. Their sessions aren't in UTC.
func ForDatabases(t *testing.T, names []string, test func(t *testing.T, env *Env), mappings ...flush.Mapping) {
	t.Helper()
	storetest.ForDatabases(t, names, func(t *testing.T, database storetest.Database) {
		test(t, NewEnvOn(t, inLocalZone(t, database), StartRedis(t), mappings...))
	})
}

// inLocalZone moves a database to the time zone that [Main] sets for the process. MySQL has no setting per database, so
// there it sets the pool's.
func inLocalZone(t *testing.T, database storetest.Database) storetest.Database {
	t.Helper()
	switch {
	case database.IsMySQL():
		database.Options = "time_zone=" + url.QueryEscape("'+05:45'")
	case database.Kind == sqlfence.Postgres:
		admin := database.Open(t)
		name := storetest.QueryValue[string](t, admin, "SELECT current_database()")
		storetest.Exec(t, admin, "ALTER DATABASE "+name+" SET TimeZone = 'Asia/Kathmandu'")
	}

	return database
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

// OpenDSN opens a pool with exactly this DSN, and closes it at the end of the test.
func OpenDSN(t *testing.T, driver, source string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, source)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}
