// Package store opens the database that a URL names, with the settings that package sqlfence needs. The
// binary's SQL drivers are imported here.
//
//	db, dialect, err := store.Open(ctx, "sqlite:players.db")
//	db, dialect, err := store.Open(ctx, "postgres://app:secret@db.example.com/game?sslmode=verify-full")
//	db, dialect, err := store.Open(ctx, "mysql://app:secret@db.example.com:3306/game?tls=true")
//
// SQLite takes sqlite:PATH, sqlite:///absolute/path, or a bare path that ends in .db or .sqlite. Only
// one machine can use the file: SQLite's write-ahead log does not work on a network file system.
//
// PostgreSQL takes what psql takes, and pgx interprets it. Open notices a pooler such as PgBouncer, and then
// does without prepared statements and without the settings of a session that the pooler refuses.
//
// MySQL and MariaDB take mysql:// or mariadb://, which mean the same, because the package asks the
// server.
//
// Both also take what frameworks add to a URL. docs/reference/databases.md#connect lists the options. Any
// other option is refused by name, so that none for security is ignored.
//
// A URL can contain a password, so no error repeats one. Errors name the kind of database, the path of
// a file, or the user, host and database.
package store
