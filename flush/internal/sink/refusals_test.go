package sink_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A value is never truncated, even if the MariaDB or MySQL session would do so with just a warning.
func TestOversizedValueParksOnlyItsKey(t *testing.T) {
	m := flush.Mapping{
		Keys: "n:{id}", Absent: flush.AbsentNull, Table: "narrow", Key: []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{
			{Name: "name", Type: flush.Text, Field: "n"}, {Name: "level", Type: flush.Int64},
			{Name: "price", Type: flush.Decimal(10, 2)}, {Name: "city", Type: flush.Text},
		},
	}
	servers := append([]string{"MariaDB with the binary's settings", "MySQL with the binary's settings"}, flushtest.DatabaseServers...)
	storetest.ForDatabases(t, servers, func(t *testing.T, database storetest.Database) {
		text, city := "VARCHAR(5)", "VARCHAR(5)"
		if database.IsMySQL() {
			text, city = text+" CHARACTER SET utf8mb3", city+" CHARACTER SET latin1"
			database.Options = "sql_mode=''"
		}
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), m)
		storetest.Exec(t, env.DB, "CREATE TABLE narrow (id BIGINT PRIMARY KEY, name "+text+", level SMALLINT, "+
			"price DECIMAL(5,2), city "+city+", lockkeeper_version BIGINT NOT NULL)")
		bad := []struct{ field, value, column, reason string }{
			{field: "n", value: "Annabel", column: "name", reason: `field "n": "Annabel" does not fit into `},
			{field: "level", value: "40000", column: "level", reason: `field "level": 40000 does not fit into smallint`},
			{field: "price", value: "1000", column: "price", reason: `field "price": "1000.00" does not fit into `},
			{
				field: "n", value: "😀", column: "name",
				reason: `field "n": "😀" contains a character that utf8mb3 can't store: convert the column to utf8mb4`,
			},
			{
				field: "city", value: "Łódź", column: "city",
				reason: `field "city": "Łódź" contains a character that latin1 can't store: convert the column to utf8mb4`,
			},
		}
		if database.Kind == sqlfence.Postgres {
			bad = bad[:3]
		}

		for i, b := range bad {
			env.SetMarked(fmt.Sprint("n:", i), b.field, b.value)
			env.SetMarked(fmt.Sprint("n:", 10+i), "n", "Anna", "level", "-32768", "price", "999.99")
		}

		env.AssertStats(env.RunPass(), flush.Stats{Keys: 2 * len(bad), Upserts: len(bad), Parked: len(bad)})
		env.AssertRows("SELECT count(*), min(name), min(level), min(price) FROM narrow",
			fmt.Sprint(len(bad), " Anna -32768 999.99"))
		for i, b := range bad {
			parked := env.GetParked(fmt.Sprint("n:", i))
			assert.Equal(t, parked.Column, b.column, b.value)
			assertPrefix(t, parked.Reason, "the database refuses it: "+b.reason)
			assert.NotEqual(t, parked.Code, "", b.value)
		}
	})
}

// Other keys are unaffected, Verify still works, and the key can be deleted.
func TestKeyThatExceedsItsColumnIsParked(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, c := range []struct {
		server, tables string
		typ            flush.Type
		good, bad      string
	}{
		{
			server: "PostgreSQL", tables: oldTable("id bigint PRIMARY KEY, v text"), typ: flush.Uint64, good: "7",
			bad: "18446744073709551615",
		},
		{
			server: "PostgreSQL", tables: oldTable("id smallint PRIMARY KEY, v text"), typ: flush.Int64, good: "7",
			bad: "40000",
		},
		{
			server: "PostgreSQL",
			tables: "CREATE TYPE state AS ENUM ('open'); CREATE TABLE old (id state PRIMARY KEY, v text" + flushtest.VersionColumn,
			typ:    flush.Text, good: "open", bad: "lost",
		},
		{
			server: "PostgreSQL", tables: oldTable("id varchar(3) PRIMARY KEY, v text"), typ: flush.Int64, good: "7",
			bad: "1234",
		},
		{
			server: "MariaDB", tables: oldTable("id ENUM('open') COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text"),
			typ: flush.Text, good: "open", bad: "lost",
		},
		// The server ignores the space
		{
			server: "MariaDB", tables: oldTable("id ENUM('open') COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text"),
			typ: flush.Text, good: "open", bad: "open ",
		},
		// The server cuts off spaces that do not fit
		{
			server: "PostgreSQL", tables: oldTable("id varchar(3) PRIMARY KEY, v text"), typ: flush.Text, good: "ab ",
			bad: "ab  ",
		},
		{
			server: "MariaDB", tables: oldTable("id VARCHAR(3) COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text"),
			typ: flush.Text, good: "ab ", bad: "ab  ",
		},
		{server: "MariaDB", tables: oldTable("id VARCHAR(3) PRIMARY KEY, v text"), typ: flush.Int64, good: "7", bad: "1234"},
		// A CHAR has no spaces at its end
		{server: "PostgreSQL", tables: oldTable("id char(3) PRIMARY KEY, v text"), typ: flush.Text, good: "ab", bad: "ab "},
		{
			server: "MariaDB", tables: oldTable("id CHAR(3) COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text"),
			typ: flush.Text, good: "ab", bad: "ab ",
		},
		{
			server: "MariaDB", tables: oldTable("id CHAR(40) COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text"),
			typ: flush.Bytes, good: "ab", bad: "ab ",
		},
		{
			server: "MySQL", tables: oldTable("id CHAR(40) COLLATE utf8mb4_0900_bin PRIMARY KEY, v text"),
			typ: flush.Bytes, good: "ab", bad: "ab ",
		},
		// A BINARY is padded with zeros
		{server: "MariaDB", tables: oldTable("id BINARY(4) PRIMARY KEY, v text"), typ: flush.Bytes, good: "abcd", bad: "ab"},
		{
			server: "MySQL", tables: oldTable("id ENUM('open') COLLATE utf8mb4_0900_bin PRIMARY KEY, v text"),
			typ: flush.Text, good: "open", bad: "lost",
		},
		{
			server: "MySQL", tables: oldTable("id ENUM('open') COLLATE utf8mb4_0900_bin PRIMARY KEY, v text"),
			typ: flush.Text, good: "open", bad: "open ",
		},
		{
			server: "MySQL", tables: oldTable("id VARCHAR(3) COLLATE utf8mb4_0900_bin PRIMARY KEY, v text"),
			typ: flush.Text, good: "ab ", bad: "ab  ",
		},
		{
			server: "MySQL", tables: oldTable("id CHAR(3) COLLATE utf8mb4_0900_bin PRIMARY KEY, v text"),
			typ: flush.Text, good: "ab", bad: "ab ",
		},
	} {
		t.Run(c.server+" "+c.bad, func(t *testing.T) {
			mapping := flushtest.OneColumnMapping("old", c.typ, "v", flush.Text)
			env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, c.server), flushtest.StartMiniredis(t), mapping)
			env.Exec(strings.Split(c.tables, "; ")...)

			env.SetMarked("a:"+c.good, "v", "x")
			env.SetMarked("a:"+c.bad, "v", "x")
			env.AssertStats(env.RunPass(), flush.Stats{Keys: 2, Upserts: 1, Parked: 1})

			unmarked := "a:" + c.bad[:len(c.bad)-1] + "1"
			env.Do("HSET", unmarked, "v", "x")
			repair := flush.VerifyOptions{Deletes: 1, Repair: true}
			found, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, repair)
			require.NoError(t, err)
			assert.Equal(t, found[0].Same, 1)
			assert.Equal(t, found[0].Differ+found[0].Unreadable, 1)
			assert.Equal(t, found[0].Orphans, 0)

			env.DeleteMarked("a:" + c.bad)
			env.DeleteMarked(unmarked)
			assert.Equal(t, env.RunPass().Parked, 0)
			env.AssertRows("SELECT count(*) FROM old", "1")
		})
	}
}

func TestUniqueViolationParksOnlyLaterKey(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		length := ""
		if env.Database.IsMySQL() {
			length = "(100)"
		}
		storetest.Exec(t, env.DB, "CREATE UNIQUE INDEX one_name ON player (name"+length+")")
		assert.NoError(t, env.Sink.CheckTables(t.Context()))
		session := env.NewSession()
		env.SetMarked("player:1", "name", "Ann")
		env.RunPassWith(session)

		env.SetMarked("player:2", "name", "Ann", "points", "2")
		env.SetMarked("player:3", "name", "Cid")
		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 2, Upserts: 1, Parked: 1})
		env.AssertRows(flushtest.SelectPlayers, "1 Ann -;3 Cid -")
		if parked := env.GetParked("player:2"); env.Database.IsMySQL() {
			const want = `a row with a different key has the same values in the unique index "one_name" on (name`
			assert.Contains(t, parked.Reason, want)
		}

		env.SetMarked("player:1", "name", "Amy", "points", "1") // the row itself can be changed
		env.RunPassWith(session)
		env.RetryParked(env.AllParked()...)
		env.AssertStats(env.RunPassWith(session), flush.Stats{Keys: 1, Upserts: 1})
		env.AssertRows(flushtest.SelectPlayers, "1 Amy 1;2 Ann 2;3 Cid -")
	}, flushtest.Players())
}

// A collation that ignores case gives two members one row. No trigger has decided that, so the key is parked.
func TestCollidingMembersParkTheirKey(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "member", Type: flush.Text}},
	}
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("ALTER TABLE tag MODIFY member VARCHAR(20) COLLATE utf8mb4_general_ci NOT NULL")
		env.Sink = env.NewSink(env.DB)
		env.DoMarked("tags:1", "SADD", "Ann", "ann")
		env.DoMarked("tags:2", "SADD", "Bob")

		env.RunPass()
		env.AssertRows("SELECT id, member FROM tag ORDER BY id", "1 Ann;2 Bob")
		env.AssertContains(env.GetParked("tags:1").Reason, "is missing")
	}, m)
}

func TestNewRowLacksAFieldThatIsNotNull(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "post:{id}", Take: true, Table: "post", Key: flushtest.ViewCounts().Key,
		Columns: []flush.Column{{Name: "title", Type: flush.Text}, {Name: "views", Type: flush.Int64, Overwrite: true}},
	}
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts().Do("HSET", "post:4", "views", 5)

		env.RunPass()
		env.AssertContains(env.ParkedEntries(), `field "title": the value is missing, but the column is NOT NULL`)
	}, m)
}
