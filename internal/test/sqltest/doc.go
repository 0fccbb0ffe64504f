// Package sqltest gives tests a PostgreSQL, a MariaDB or a MySQL of their own: real servers on
// free ports of the loopback interface, with everything they keep in one temporary
// folder. A database service that runs on the machine is left alone.
//
// A server starts from a copy of an empty data folder, which is kept in lockkeeper-tests in the user's folder for
// caches. The tests of a process share one server of each kind, and each test has its own database on it:
//
//	func TestSomething(t *testing.T) {
//		url := sqltest.Shared(t, sqltest.Postgres).NewDatabase(t)
//		// postgres://lockkeeper@127.0.0.1:PORT/t1?sslmode=disable
//	}
//
// A test that kills, stops or configures its server starts one for itself alone:
//
//	server := sqltest.Start(t, sqltest.MariaDB)
//	url := server.NewDatabase(t) // mariadb://lockkeeper:lockkeeper@127.0.0.1:PORT/t1
//	server.Kill()
//	err := server.Restart() // same port, same data
//
// [StartGalera] starts several servers of MariaDB as one cluster.
//
// [Run] is for programs that are not tests. A server ends with the process that started it, even if
// that is killed, and its folder is removed.
//
// It is for this repository only, and uses nothing but the standard library, so that
// the tests of the root module need no driver. It needs a Unix.
//
// The package finds the programs as follows:
//
//   - PostgreSQL: in the folder LOCKKEEPER_POSTGRES_BIN, else that of initdb in PATH,
//     else the newest /usr/lib/postgresql/*/bin.
//   - MariaDB: LOCKKEEPER_MARIADBD, else mariadbd or mysqld in PATH or /usr/sbin;
//     mariadb-install-db and mariadb beside it or in PATH.
//   - MySQL: LOCKKEEPER_MYSQLD, else where make deps-all puts it; mysql beside it.
//   - Galera: libgalera_smm.so, where the packages of Linux distributions have it.
//
// Without them a test is skipped. With CI=true it fails, so that a run there is never green without
// having tested them. Only MySQL is optional there too. With -short, tests on Galera are skipped, and so are those on
// MySQL unless LOCKKEEPER_MYSQLD is set.
package sqltest
