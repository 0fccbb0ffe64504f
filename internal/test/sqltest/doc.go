// Package sqltest starts PostgreSQL, MariaDB and MySQL servers for tests. Each server listens on a free loopback port
// and keeps its files in one temporary directory. Database services already running on the host aren't affected.
//
// Servers start from a copy of an empty data directory, cached under lockkeeper-tests in the user's cache directory.
// Tests in the same process share one server of each kind, with a separate database per test:
//
//	func TestSomething(t *testing.T) {
//		url := sqltest.Shared(t, sqltest.Postgres).NewDatabase(t)
//		// postgres://lockkeeper@127.0.0.1:PORT/t1?sslmode=disable
//	}
//
// A test that kills, pauses or configures its server starts a dedicated one:
//
//	server := sqltest.Start(t, sqltest.MariaDB)
//	url := server.NewDatabase(t) // mariadb://lockkeeper:lockkeeper@127.0.0.1:PORT/t1
//	server.Kill()
//	err := server.Restart() // same port, same data
//
// [StartGalera] starts a MariaDB Galera cluster.
//
// [Run] starts a server outside a test. When the parent process exits or is killed, its servers are stopped and their
// directories are removed.
//
// The package requires Unix. It has no third-party dependencies, so the root module's tests need no database driver.
//
// It locates the executables as follows:
//
//   - PostgreSQL: in LOCKKEEPER_POSTGRES_BIN, else next to initdb in PATH,
//     else the newest /usr/lib/postgresql/*/bin.
//   - MariaDB: LOCKKEEPER_MARIADBD, else mariadbd or mysqld in PATH or /usr/sbin;
//     mariadb-install-db and mariadb in the same directory or in PATH.
//   - MySQL: LOCKKEEPER_MYSQLD, else where make deps-all puts it; mysql in the same directory.
//   - Galera: libgalera_smm.so, where Linux distributions install it.
//
// If a server isn't installed, its tests are skipped. With CI=true they fail instead, so that CI can't pass without
// running them. -short skips the Galera tests, and the MySQL tests unless LOCKKEEPER_MYSQLD is set.
package sqltest
