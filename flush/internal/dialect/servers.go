package dialect

import "github.com/lockkeeper/lockkeeper/sqlfence"

// servers lists the supported databases. If all reject a user's statement, the first one's error is reported.
var servers = []struct {
	dialect   sqlfence.Dialect
	newServer func() server // each DB has its own, because a server may cache the catalog
}{
	{dialect: sqlfence.Postgres, newServer: func() server { return postgres{} }},
	{dialect: sqlfence.MySQL, newServer: func() server { return mysql{} }},
	{dialect: sqlfence.MariaDB, newServer: func() server { return mysql{isMariaDB: true} }},
	{dialect: sqlfence.SQLite, newServer: newSQLite},
}
