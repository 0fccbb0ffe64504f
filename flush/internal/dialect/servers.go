package dialect

import (
	"cmp"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// servers has a line for each kind of database. If none accepts a user's statement, the first one says why.
var servers = []struct {
	dialect sqlfence.Dialect
	server  server
}{
	{sqlfence.Postgres, postgres{}},
	{sqlfence.MySQL, mysql{}},
	{sqlfence.MariaDB, mysql{isMariaDB: true}},
	{sqlfence.SQLite, sqlite{}},
}

// ReadCode is flush.ErrorCode. The drivers of MySQL have no method for the code, so guessCode only parses their texts.
func ReadCode(err error) string { return cmp.Or(postgres{}.guessCode(err), sqlite{}.guessCode(err)) }
