// Package storetest provides SQLite, PostgreSQL, MariaDB and MySQL databases for tests. It opens them as a Go service
// does, with sql.Open and the server's default session settings.
package storetest
