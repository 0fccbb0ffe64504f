// Package dialect contains the flush engine's SQL for PostgreSQL, MySQL, MariaDB and SQLite. It creates, checks,
// writes and reads the tables of mappings, and classifies database errors.
//
// # Structure
//
// Each database implements the interface in server.go, in the files that start with its name, and is listed in
// servers.go. Those files share the suffixes _catalog, _types, _read, _write, _errors and _usersql. Only some
// databases need _locks or _transaction. All other files are independent of the database.
//
// A Table describes what a mapping writes, and a tableInfo (catalog.go) describes the actual table. A plan (plan.go)
// combines them into a codec for each column and a strategy for writing. Start reading at DB.Apply in write.go.
//
// # Rows and PK prefixes
//
// A row is a []any with the key values followed by the column values. A PK prefix is the leading part of the primary
// key that comes from the Redis key: all members of one Redis set, for example, are rows of the same PK prefix.
//
// Functions that take a column index i count the key columns too, so row[i] belongs to plan.columns[i]. A width is a
// number of leading columns. A nil value is NULL, whereas an absent one (value.Absent) leaves its column unchanged.
//
// # Terms
//
//   - A mirror is a table whose rows are overwritten and deleted as a whole, to match Redis (Table.IsMirror).
//   - A versioned table has VersionColumn. The version distinguishes the rows that a transaction has just written
//     from the older rows of the same PK prefix.
//   - A merge combines a new value with the stored one, for example by adding them.
//   - A key column is ambiguous if the database can treat different values as equal, such as Ann and ann.
//   - A lookup reads, and may lock, the stored rows that have the given keys. A fast path writes without one.
//   - A trait is a property of a table that affects writes, such as a trigger or an auto-increment column.
//   - A position is the checkpoint of one hash slot in lockkeeper_taken. It records which consumed entries have been
//     committed. A move changes one position.
//   - User SQL is the list of statements in a mapping's sql setting. A binding is that SQL, rewritten for a database.
//
// # Transactions
//
// Writes run in the caller's transaction, which ends with the fencing check of package sqlfence. Upserts therefore
// don't compare row versions. The package retries a write only after rolling it back to a savepoint.
//
// # Drivers
//
// The package uses database/sql and imports no driver. It passes only string, int64, uint64, float64, bool and []byte
// arguments, and casts them in SQL wherever a driver or database would have to guess the type. Session settings that
// would alter values are overridden, or reported as errors.
//
// A driver may interpolate up to 4 MiB of arguments into a statement, where escaping can double them. Larger values
// are sent with prepared statements.
//
// # Errors that affect every row
//
// Two errors look like the rejection of one row, but pause the mapping:
//
//   - A PostgreSQL trigger raises 55000 and treats all rows alike. It must include INSERT, have no WHEN clause, and not
//     base its decision on NEW, OLD or TG_OP. An AFTER trigger must not query or name its own table.
//   - An insert omits a new NOT NULL column. On PostgreSQL and SQLite, the rows are parked instead if a trigger, a
//     function, a procedure or a Mapping.Func inserts them. On PostgreSQL, they are also parked after an INSERT ...
//     SELECT without a column list, for a domain's constraint, if a trigger may compute the column, and on version 11.
//
// # When now() is in UTC
//
// Column defaults and triggers normally evaluate now() in the database's time zone. They use UTC in these cases:
//
//   - A plain mirror writes to a versioned table.
//   - The trigger is deferred.
//   - A text or date value is written to a column with a time zone.
//   - On PostgreSQL, a timestamp is written to a text column, or a text value to a composite type.
//   - On MariaDB and MySQL, a TIMESTAMP column is mapped and the UTC offset exceeds 13 hours. With a smaller offset,
//     local time can lag a daylight saving change by up to 10 s.
//
// # Codes that a trigger must not raise
//
// These count as server or table errors, even if a trigger raises them to reject one row:
//
//   - PostgreSQL: 25006, 40001, 40P01, 42703, 42883, 42P01, 53100, 53200, 53300, 55P03, and the codes that start with
//     08, 57P or 58.
//   - MariaDB and MySQL: 1205, 1213, 1290, 1792, 1836 and 3572. With a SQLSTATE other than 45000, a custom MYSQL_ERRNO
//     can also be mistaken for the server's own error.
package dialect
