// Package storetest provides databases for tests: SQLite, PostgreSQL, MariaDB and MySQL, opened with the
// settings of the product.
package storetest
