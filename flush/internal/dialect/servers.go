package dialect

import "github.com/lockkeeper/lockkeeper/sqlfence"

// servers lists the supported databases. If all reject a user's statement, the first one's error is reported.
var servers = []struct {
	dialect sqlfence.Dialect
	server  server
}{
	{dialect: sqlfence.Postgres, server: postgres{}},
	{dialect: sqlfence.MySQL, server: mysql{}},
	{dialect: sqlfence.MariaDB, server: mysql{isMariaDB: true}},
	{dialect: sqlfence.SQLite, server: sqlite{}},
}
