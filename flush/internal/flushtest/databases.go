package flushtest

import (
	"database/sql"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// DatabaseServers are the databases that are reached over a network.
var DatabaseServers = storetest.Kinds[1:]

// OnEachDatabase runs a test on all databases with a real Redis.
func OnEachDatabase(t *testing.T, test func(t *testing.T, w *World), mappings ...flush.Mapping) {
	t.Helper()
	OnDatabases(t, storetest.Kinds, test, mappings...)
}

// OnDatabases runs a test on the named databases with a real Redis.
func OnDatabases(t *testing.T, names []string, test func(t *testing.T, w *World), mappings ...flush.Mapping) {
	t.Helper()
	storetest.On(t, names, func(t *testing.T, p storetest.Place) { test(t, NewWorldOn(t, p, StartRedis(t), mappings...)) })
}

// OnEachRedis runs a test on SQLite, with a real Redis and with the embedded one.
func OnEachRedis(t *testing.T, test func(t *testing.T, w *World), mappings ...flush.Mapping) {
	t.Helper()
	t.Run("redis", func(t *testing.T) { test(t, NewWorld(t, StartRedis(t), mappings...)) })
	t.Run("miniredis", func(t *testing.T) { test(t, NewWorld(t, StartMiniredis(t), mappings...)) })
}

// OnEachRedisAndDatabase is for tests in which both Redis and the database matter. MySQL would only repeat MariaDB in them.
func OnEachRedisAndDatabase(t *testing.T, test func(t *testing.T, w *World), mappings ...flush.Mapping) {
	t.Helper()
	OnEachRedis(t, test, mappings...)
	OnDatabases(t, []string{"PostgreSQL", "MariaDB"}, test, mappings...)
}

// OpenWithoutSettings opens a database as a user of the library may, without the settings of package store.
func OpenWithoutSettings(t *testing.T, driver, source string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, source)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return db
}
