package sink_test

import (
	"errors"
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

// TestExistingTables: rows are written to, changed in and deleted from tables of other programs.
func TestExistingTables(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, c := range []struct {
		what, place string
		tables      string // statements
		mapping     flush.Mapping
		ids         [2]string
	}{
		{"identity", "PostgreSQL", "CREATE TABLE old (id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"7", "8"}},
		{"an identity beside the key", "PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, n BIGINT GENERATED ALWAYS AS IDENTITY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"7", "8"}},
		{"computed beside", "PostgreSQL", "CREATE TABLE old (id INT PRIMARY KEY, v text NOT NULL, n INT NOT NULL GENERATED ALWAYS AS (length(v)) STORED" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"7", "8"}},
		{"computed beside", "MariaDB", "CREATE TABLE old (id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(9), n INT AS (length(v)) STORED, m INT AS (length(v)) VIRTUAL" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"0", "8"}},
		{"computed beside", "SQLite", "CREATE TABLE old (id INTEGER PRIMARY KEY AUTOINCREMENT, v TEXT, n INT AS (length(v)) STORED, m INT AS (length(v))" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"0", "8"}},
		{"enum as key", "PostgreSQL", "CREATE TYPE state AS ENUM ('open', 'paid'); CREATE TABLE old (id state PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Text, "v", flush.Text), [2]string{"paid", "open"}},
		{"UUID in char", "PostgreSQL", "CREATE TABLE old (id char(36) PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.UUID, "v", flush.Text), [2]string{"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000001"}},
		{"UUID in varchar", "PostgreSQL", "CREATE TABLE old (id varchar(36) PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.UUID, "v", flush.Text), [2]string{"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000001"}},
		{"date in text", "PostgreSQL", "CREATE TABLE old (id text PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Date, "v", flush.Text), [2]string{"2026-07-01", "2026-06-30"}},
		{"int64 in text", "PostgreSQL", "CREATE TABLE old (id text PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"9007199254740993", "9007199254740992"}},
		{"int64 in text", "MariaDB", "CREATE TABLE old (id VARCHAR(20) PRIMARY KEY, v text" + flushtest.VersionColumn, // the column would compare itself with a number as a float
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"9007199254740993", "9007199254740992"}},
		{"uint64 in bigint", "PostgreSQL", "CREATE TABLE old (id bigint PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Uint64, "v", flush.Text), [2]string{"9223372036854775807", "8"}},
		{"a smaller key", "PostgreSQL", "CREATE TABLE old (id smallint PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Uint64, "v", flush.Text), [2]string{"7", "8"}},
		{"binary UUID as key", "MariaDB", "CREATE TABLE old (id BINARY(16) PRIMARY KEY, v TEXT" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.UUID, "v", flush.Text), [2]string{"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000001"}},
		{"ENUM as key", "MariaDB", "CREATE TABLE old (id ENUM('2', '1') CHARACTER SET ascii COLLATE ascii_nopad_bin PRIMARY KEY, v TEXT" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Text, "v", flush.Text), [2]string{"1", "2"}},
		{"a schema and quoted names", "PostgreSQL", `CREATE SCHEMA "Shop"; CREATE TABLE "Shop"."Order items" (id BIGINT PRIMARY KEY, "größte-Zahl" text` + flushtest.VersionColumn +
			`; CREATE VIEW old AS SELECT id, "größte-Zahl" AS v FROM "Shop"."Order items"`,
			flushtest.OneColumnMapping("Shop.Order items", flush.Int64, "größte-Zahl", flush.Text), [2]string{"7", "8"}},
		{"another database and quoted names", "MariaDB", "DROP DATABASE IF EXISTS `Shop`; CREATE DATABASE `Shop`; CREATE TABLE `Shop`.`Order items` (id BIGINT PRIMARY KEY, `größte-Zahl` text" + flushtest.VersionColumn +
			"; CREATE VIEW old AS SELECT id, `größte-Zahl` AS v FROM `Shop`.`Order items`",
			flushtest.OneColumnMapping("Shop.Order items", flush.Int64, "größte-Zahl", flush.Text), [2]string{"7", "8"}},
		{"computed beside", "MySQL", "CREATE TABLE old (id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(9), n INT AS (length(v)) STORED, m INT AS (length(v)) VIRTUAL" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"0", "8"}},
		{"int64 in text", "MySQL", "CREATE TABLE old (id VARCHAR(20) PRIMARY KEY, v text" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"9007199254740993", "9007199254740992"}},
		{"binary UUID as key", "MySQL", "CREATE TABLE old (id BINARY(16) PRIMARY KEY, v TEXT" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.UUID, "v", flush.Text), [2]string{"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000001"}},
		{"ENUM as key", "MySQL", "CREATE TABLE old (id ENUM('2', '1') COLLATE utf8mb4_0900_bin PRIMARY KEY, v TEXT" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Text, "v", flush.Text), [2]string{"1", "2"}},
		{"another database and quoted names", "MySQL", "DROP DATABASE IF EXISTS `Shop`; CREATE DATABASE `Shop`; CREATE TABLE `Shop`.`Order items` (id BIGINT PRIMARY KEY, `größte-Zahl` text" + flushtest.VersionColumn +
			"; CREATE VIEW old AS SELECT id, `größte-Zahl` AS v FROM `Shop`.`Order items`",
			flushtest.OneColumnMapping("Shop.Order items", flush.Int64, "größte-Zahl", flush.Text), [2]string{"7", "8"}},
		{"invisible columns, defaults that are expressions, and other indexes", "MySQL", "CREATE TABLE old (id BIGINT, v VARCHAR(9) INVISIBLE, n BIGINT NOT NULL DEFAULT (uuid_short()), PRIMARY KEY (id DESC), KEY (v DESC), KEY ((upper(v)))" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"7", "8"}},
		{"partitions", "MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + " PARTITION BY HASH (id) PARTITIONS 3",
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"7", "8"}},
		{"places of an ENUM as key", "MariaDB", "CREATE TABLE old (id ENUM('z', 'a') PRIMARY KEY, v TEXT" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"1", "2"}},
		{"versions of rows", "MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + " WITH SYSTEM VERSIONING",
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"7", "8"}},
		{"partitions", "PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + " PARTITION BY RANGE (id); CREATE TABLE old1 PARTITION OF old FOR VALUES FROM (0) TO (8); CREATE TABLE old2 PARTITION OF old FOR VALUES FROM (8) TO (99)",
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"7", "8"}},
		{"a default of the type", "PostgreSQL", "CREATE DOMAIN kind AS text NOT NULL DEFAULT 'x'; CREATE TABLE old (id BIGINT PRIMARY KEY, v text, k kind" + flushtest.VersionColumn,
			flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text), [2]string{"7", "8"}},
	} {
		t.Run(c.what, func(t *testing.T) {
			storetest.ForDatabases(t, []string{c.place}, func(t *testing.T, database storetest.Database) {
				env := flushtest.NewEnvOn(t, database, flushtest.StartMiniredis(t), c.mapping)
				env.Exec(strings.Split(c.tables, "; ")...)
				assert.NoError(t, errors.Join(env.Sink.CheckTables(t.Context()), env.Sink.CheckWrites(t.Context())))
				a, b := "a:"+c.ids[0], "a:"+c.ids[1]
				env.SetMarked(a, "v", "x")
				env.SetMarked(b, "v", "x")
				env.AssertStats(env.RunPass(), flush.Stats{Keys: 2, Upserts: 2})
				env.SetMarked(b, "v", "y")
				env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 1})
				env.AssertRows("SELECT v FROM old ORDER BY v", "x;y")
				found, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{})
				require.NoError(t, err)
				assert.Equal(t, found[0].Same, 2)
				assert.Equal(t, found[0].Rows, 2)
				assert.Equal(t, found[0].Orphans, 0)
				if database.Kind == sqlfence.Postgres {
					wantIndex(env, c.ids[0])
				}
				env.DeleteMarked(a)
				env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Deletes: 1})
				env.AssertRows("SELECT v FROM old", "y")
			})
		})
	}
}

// wantIndex checks that PostgreSQL can find the rows to delete with the index of the key.
func wantIndex(env *flushtest.Env, id string) {
	env.T.Helper()
	plan, err := env.NewEngine(env.Conn, nil).Plan(env.T.Context(), env.Sink, flush.PlanOptions{})
	require.NoError(env.T, err)
	_, remove, _ := strings.Cut(strings.TrimSuffix(plan.Tables[0].SQL, ";\n"), ";\n")
	tx, err := env.DB.BeginTx(env.T.Context(), nil)
	require.NoError(env.T, err)
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(env.T.Context(), "SET LOCAL enable_seqscan = off"); err != nil { // the table is small
		env.T.Fatal(err)
	}
	var explained []byte
	err = tx.QueryRowContext(env.T.Context(), "EXPLAIN (FORMAT JSON) "+strings.ReplaceAll(remove, "$1", "'{"+id+"}'")).Scan(&explained)
	if err != nil || !strings.Contains(string(explained), `"Index Cond"`) {
		env.T.Errorf("%s\nuses no index: %s, %v", remove, explained, err)
	}
}

// TestExistingTable: a table that exists already, with types that SQLite allows in tables that are not
// STRICT, and a default.
func TestExistingTable(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), m)
	storetest.Exec(t, env.DB, `CREATE TABLE player (id INT PRIMARY KEY, name VARCHAR(20), extra TEXT DEFAULT 'x', score NUMERIC, lockkeeper_version INT)`)
	require.NoError(t, env.Sink.CheckTables(t.Context()))
	env.SetMarked("player:1", "name", "123", "points", "9007199254740993")
	env.RunPass()
	env.AssertRows("SELECT id, typeof(name), name, extra, score FROM player", "1 text 123 x 9007199254740993")
}

// TestRowFromBefore: a row has no version, because the column was added to a table with
// rows.
func TestRowFromBefore(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB, `CREATE TABLE player (id BIGINT PRIMARY KEY, name VARCHAR(100), score BIGINT)`)
		storetest.Exec(t, env.DB, `INSERT INTO player VALUES (1, 'before', 1), (2, 'before', 2)`)
		storetest.Exec(t, env.DB, `ALTER TABLE player ADD COLUMN lockkeeper_version BIGINT`)
		env.SetMarked("player:1", "name", "after")
		env.DeleteMarked("player:2")
		env.RunPass()
		env.AssertRows(flushtest.SelectPlayers, "1 after -")
		env.AssertDirtyAndParked(0, 0)
	}, m)
}

// TestAutoIncrementZero: a 0 stays 0 in an AUTO_INCREMENT column.
func TestAutoIncrementZero(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB, `CREATE TABLE player (id BIGINT PRIMARY KEY AUTO_INCREMENT, name LONGTEXT, score BIGINT, lockkeeper_version BIGINT NOT NULL DEFAULT 0)`)
		for _, name := range []string{"Ann", "Amy"} {
			env.SetMarked("player:0", "name", name)
			env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 1})
		}
		env.AssertRows(flushtest.SelectPlayers, "0 Amy -")
	}, m)
}
