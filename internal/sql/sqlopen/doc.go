// Package sqlopen opens a database from its URL, with the settings that package sqlfence requires. It imports the
// binary's SQL drivers.
//
//	db, dialect, err := sqlopen.Open(ctx, "sqlite:players.db")
//	db, dialect, err := sqlopen.Open(ctx, "postgres://app:secret@db.example.com/game?sslmode=verify-full")
//	db, dialect, err := sqlopen.Open(ctx, "mysql://app:secret@db.example.com:3306/game?tls=true")
//
// For SQLite, use sqlite:PATH, sqlite:///absolute/path, or a bare path that ends in .db or .sqlite. Only one host can
// use the file, because SQLite's locking is unreliable on a network file system.
//
// PostgreSQL connection strings are the same as for psql, and are parsed by pgx. If Open detects a pooler such as
// PgBouncer, it disables prepared statements and omits the session settings that the pooler rejects.
//
// The schemes mysql:// and mariadb:// are equivalent, because the server type is detected on connecting.
//
// PostgreSQL and MySQL URLs may include the framework options listed in docs/reference/databases.md#connect. Any other
// option is rejected by name, so that a security option is never silently ignored.
//
// Errors never include the URL, which may contain a password. They identify the database by its type, its file path, or
// its user, host and name.
package sqlopen
