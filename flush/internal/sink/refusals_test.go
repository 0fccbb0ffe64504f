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

// TestNarrowColumns: a value that a column of an existing table can't hold parks only its own key. It is
// never cut, also if the sessions of MariaDB or MySQL would cut it with a warning.
func TestNarrowColumns(t *testing.T) {
	m := flush.Mapping{Keys: "n:{id}", Table: "narrow", Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{
		{Name: "name", Type: flush.Text, Field: "n"}, {Name: "level", Type: flush.Int64}, {Name: "price", Type: flush.Decimal(10, 2)}, {Name: "city", Type: flush.Text}}}
	storetest.ForDatabases(t, append([]string{"MariaDB with REPEATABLE READ", "MySQL with REPEATABLE READ"}, flushtest.DatabaseServers...), func(t *testing.T, database storetest.Database) {
		text, city := "VARCHAR(5)", "VARCHAR(5)"
		if database.IsMySQL() {
			text, city = text+" CHARACTER SET utf8mb3", city+" CHARACTER SET latin1"
		}
		if database.Plain {
			database.URL += "%3Fsql_mode=''"
		}
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), m)
		storetest.Exec(t, env.DB, "CREATE TABLE narrow (id BIGINT PRIMARY KEY, name "+text+", level SMALLINT, price DECIMAL(5,2), city "+city+", lockkeeper_version BIGINT NOT NULL)")
		bad := []struct{ field, value, column, reason string }{
			{"n", "Annabel", "name", `field "n": "Annabel" does not fit into `},
			{"level", "40000", "level", `field "level": 40000 does not fit into smallint`},
			{"price", "1000", "price", `field "price": "1000.00" does not fit into `},
			{"n", "😀", "name", `field "n": "😀" contains a character that utf8mb3 can't store: convert the column to utf8mb4`},
			{"city", "Łódź", "city", `field "city": "Łódź" contains a character that latin1 can't store: convert the column to utf8mb4`},
		}
		if database.Kind == sqlfence.Postgres {
			bad = bad[:3]
		}
		for i, b := range bad {
			env.SetMarked(fmt.Sprint("n:", i), b.field, b.value)
			env.SetMarked(fmt.Sprint("n:", 10+i), "n", "Anna", "level", "-32768", "price", "999.99")
		}
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 2 * len(bad), Upserts: len(bad), Parked: len(bad)})
		env.AssertRows("SELECT count(*), min(name), min(level), min(price) FROM narrow", fmt.Sprint(len(bad), " Anna -32768 999.99"))
		for i, b := range bad {
			if p := env.GetParked(fmt.Sprint("n:", i)); p.Column != b.column || !strings.HasPrefix(p.Reason, "the database refuses it: "+b.reason) || p.Code == "" {
				t.Errorf("%+v; want %s", p, b.reason)
			}
		}
	})
}

// TestKeysBeyondColumn: a key that its column can't have parks alone. Verify still works, and so does the
// delete of the key.
func TestKeysBeyondColumn(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, c := range []struct {
		place, tables string
		typ           flush.Type
		good, bad     string
	}{
		{"PostgreSQL", "CREATE TABLE old (id bigint PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Uint64, "7", "18446744073709551615"},
		{"PostgreSQL", "CREATE TABLE old (id smallint PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Int64, "7", "40000"},
		{"PostgreSQL", "CREATE TYPE state AS ENUM ('open'); CREATE TABLE old (id state PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "open", "lost"},
		{"PostgreSQL", "CREATE TABLE old (id varchar(3) PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Int64, "7", "1234"},
		{"MariaDB", "CREATE TABLE old (id ENUM('open') COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "open", "lost"},
		{"MariaDB", "CREATE TABLE old (id ENUM('open') COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "open", "open "}, // it ignores the space
		{"PostgreSQL", "CREATE TABLE old (id varchar(3) PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "ab ", "ab  "},                            // it cuts off spaces that do not fit
		{"MariaDB", "CREATE TABLE old (id VARCHAR(3) COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "ab ", "ab  "},
		{"MariaDB", "CREATE TABLE old (id VARCHAR(3) PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Int64, "7", "1234"},
		{"PostgreSQL", "CREATE TABLE old (id char(3) PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "ab", "ab "}, // a CHAR has no spaces at its end
		{"MariaDB", "CREATE TABLE old (id CHAR(3) COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "ab", "ab "},
		{"MariaDB", "CREATE TABLE old (id CHAR(40) COLLATE utf8mb4_nopad_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Bytes, "ab", "ab "},
		{"MySQL", "CREATE TABLE old (id CHAR(40) COLLATE utf8mb4_0900_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Bytes, "ab", "ab "},
		{"MariaDB", "CREATE TABLE old (id BINARY(4) PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Bytes, "abcd", "ab"}, // a BINARY is filled up with zeros
		{"MySQL", "CREATE TABLE old (id ENUM('open') COLLATE utf8mb4_0900_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "open", "lost"},
		{"MySQL", "CREATE TABLE old (id ENUM('open') COLLATE utf8mb4_0900_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "open", "open "},
		{"MySQL", "CREATE TABLE old (id VARCHAR(3) COLLATE utf8mb4_0900_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "ab ", "ab  "},
		{"MySQL", "CREATE TABLE old (id CHAR(3) COLLATE utf8mb4_0900_bin PRIMARY KEY, v text" + flushtest.VersionColumn, flush.Text, "ab", "ab "},
	} {
		t.Run(c.place+" "+c.bad, func(t *testing.T) {
			env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, c.place), flushtest.StartMiniredis(t), flushtest.OneColumnMapping("old", c.typ, "v", flush.Text))
			env.Exec(strings.Split(c.tables, "; ")...)
			env.SetMarked("a:"+c.good, "v", "x")
			env.SetMarked("a:"+c.bad, "v", "x")
			env.AssertStats(env.RunPass(), flush.Stats{Keys: 2, Upserts: 1, Parked: 1})
			unmarked := "a:" + c.bad[:len(c.bad)-1] + "1"
			env.Do("HSET", unmarked, "v", "x")
			found, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{Deletes: 1, Repair: true})
			require.NoError(t, err)
			assert.Equal(t, found[0].Same, 1)
			assert.Equal(t, found[0].Differ+found[0].Unreadable, 1)
			assert.Equal(t, found[0].Orphans, 0)
			env.DeleteMarked("a:" + c.bad)
			env.DeleteMarked(unmarked)
			s := env.RunPass()
			assert.Equal(t, s.Parked, 0, s)
			env.AssertRows("SELECT count(*) FROM old", "1")
		})
	}
}

// TestDuplicate: a unique index besides the key has a value of another key already. Only the key that comes
// later is parked.
func TestDuplicate(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		length := ""
		if env.Database.IsMySQL() {
			length = "(100)"
		}
		storetest.Exec(t, env.DB, "CREATE UNIQUE INDEX one_name ON player (name"+length+")")
		assert.NoError(t, env.Sink.CheckTables(t.Context()))
		s := env.NewSession()
		env.SetMarked("player:1", "name", "Ann")
		env.RunPassWith(s)
		env.SetMarked("player:2", "name", "Ann", "points", "2")
		env.SetMarked("player:3", "name", "Cid")
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Parked: 1})
		env.AssertRows(flushtest.SelectPlayers, "1 Ann -;3 Cid -")
		if p := env.GetParked("player:2"); env.Database.IsMySQL() && !strings.Contains(p.Reason, `a row with a different key has the same values in the unique index "one_name" on (name`) {
			t.Errorf("%+v", p)
		}
		env.SetMarked("player:1", "name", "Amy", "points", "1") // the row itself can be changed
		env.RunPassWith(s)
		env.RetryParked(env.AllParked()...)
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
		env.AssertRows(flushtest.SelectPlayers, "1 Amy 1;2 Ann 2;3 Cid -")
	}, flushtest.Players())
}

// A collation that ignores case gives two members one row. No trigger has decided that, so the key is parked.
func TestMembersWithOneRow(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Create: true,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "member", Type: flush.Text}}}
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
	m := flush.Mapping{Keys: "post:{id}", Take: true, Table: "post", Key: flushtest.ViewCounts().Key,
		Columns: []flush.Column{{Name: "title", Type: flush.Text}, {Name: "views", Type: flush.Int64}}}
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts().Do("HSET", "post:4", "views", 5)
		env.RunPass()
		env.AssertContains(env.ParkedEntries(), `field "title": the value is missing, but the column is NOT NULL`)
	}, m)
}
