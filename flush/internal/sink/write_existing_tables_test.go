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

// Rows are inserted, updated and deleted in tables that other programs created.
func TestExistingTablesSupportAllWrites(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	keyedBy := func(typ flush.Type) flush.Mapping {
		m := flushtest.OneColumnMapping("old", typ, "v", flush.Text)
		m.Write = flush.Upsert
		return m
	}
	smallIDs := [2]string{"7", "8"}
	uuids := [2]string{"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000001"}
	equalAsFloats := [2]string{"9007199254740993", "9007199254740992"}
	for _, c := range []struct {
		name, server string
		tables       string // statements
		mapping      flush.Mapping
		ids          [2]string
	}{
		{
			name: "identity", server: "PostgreSQL",
			tables:  oldTable("id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v text"),
			mapping: keyedBy(flush.Int64), ids: smallIDs,
		},
		{
			name: "an identity beside the key", server: "PostgreSQL",
			tables:  oldTable("id BIGINT PRIMARY KEY, n BIGINT GENERATED ALWAYS AS IDENTITY, v text"),
			mapping: keyedBy(flush.Int64), ids: smallIDs,
		},
		{
			name: "generated columns", server: "PostgreSQL",
			tables:  oldTable("id INT PRIMARY KEY, v text NOT NULL, n INT NOT NULL GENERATED ALWAYS AS (length(v)) STORED"),
			mapping: keyedBy(flush.Int64), ids: smallIDs,
		},
		{
			name: "generated columns", server: "MariaDB",
			tables: oldTable("id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(9), n INT AS (length(v)) STORED, " +
				"m INT AS (length(v)) VIRTUAL"),
			mapping: keyedBy(flush.Int64), ids: [2]string{"0", "8"},
		},
		{
			name: "generated columns", server: "SQLite",
			tables:  oldTable("id INTEGER PRIMARY KEY AUTOINCREMENT, v TEXT, n INT AS (length(v)) STORED, m INT AS (length(v))"),
			mapping: keyedBy(flush.Int64), ids: [2]string{"0", "8"},
		},
		{
			name: "enum as key", server: "PostgreSQL",
			tables:  "CREATE TYPE state AS ENUM ('open', 'paid'); CREATE TABLE old (id state PRIMARY KEY, v text" + flushtest.VersionColumn,
			mapping: keyedBy(flush.Text), ids: [2]string{"paid", "open"},
		},
		{
			name: "UUID in char", server: "PostgreSQL", tables: oldTable("id char(36) PRIMARY KEY, v text"),
			mapping: keyedBy(flush.UUID), ids: uuids,
		},
		{
			name: "UUID in varchar", server: "PostgreSQL", tables: oldTable("id varchar(36) PRIMARY KEY, v text"),
			mapping: keyedBy(flush.UUID), ids: uuids,
		},
		{
			name: "date in text", server: "PostgreSQL", tables: oldTable("id text PRIMARY KEY, v text"),
			mapping: keyedBy(flush.Date), ids: [2]string{"2026-07-01", "2026-06-30"},
		},
		{
			name: "int64 in text", server: "PostgreSQL", tables: oldTable("id text PRIMARY KEY, v text"),
			mapping: keyedBy(flush.Int64), ids: equalAsFloats,
		},
		// The server would compare this column with a number as floats.
		{
			name: "int64 in text", server: "MariaDB", tables: oldTable("id VARCHAR(20) PRIMARY KEY, v text"),
			mapping: keyedBy(flush.Int64), ids: equalAsFloats,
		},
		{
			name: "uint64 in bigint", server: "PostgreSQL", tables: oldTable("id bigint PRIMARY KEY, v text"),
			mapping: keyedBy(flush.Uint64), ids: [2]string{"9223372036854775807", "8"},
		},
		{
			name: "a smaller key", server: "PostgreSQL", tables: oldTable("id smallint PRIMARY KEY, v text"),
			mapping: keyedBy(flush.Uint64), ids: smallIDs,
		},
		{
			name: "binary UUID as key", server: "MariaDB", tables: oldTable("id BINARY(16) PRIMARY KEY, v TEXT"),
			mapping: keyedBy(flush.UUID), ids: uuids,
		},
		{
			name: "ENUM as key", server: "MariaDB",
			tables:  oldTable("id ENUM('2', '1') CHARACTER SET ascii COLLATE ascii_nopad_bin PRIMARY KEY, v TEXT"),
			mapping: keyedBy(flush.Text), ids: [2]string{"1", "2"},
		},
		{
			name: "a schema and quoted names", server: "PostgreSQL",
			tables: `CREATE SCHEMA "Shop"; CREATE TABLE "Shop"."Order items" (id BIGINT PRIMARY KEY, "größte-Zahl" text` + flushtest.VersionColumn +
				`; CREATE VIEW old AS SELECT id, "größte-Zahl" AS v FROM "Shop"."Order items"`,
			mapping: flushtest.OneColumnMapping("Shop.Order items", flush.Int64, "größte-Zahl", flush.Text),
			ids:     smallIDs,
		},
		{
			name: "another database and quoted names", server: "MariaDB",
			tables: "DROP DATABASE IF EXISTS `Shop`; CREATE DATABASE `Shop`; " +
				"CREATE TABLE `Shop`.`Order items` (id BIGINT PRIMARY KEY, `größte-Zahl` text" + flushtest.VersionColumn +
				"; CREATE VIEW old AS SELECT id, `größte-Zahl` AS v FROM `Shop`.`Order items`",
			mapping: flushtest.OneColumnMapping("Shop.Order items", flush.Int64, "größte-Zahl", flush.Text),
			ids:     smallIDs,
		},
		{
			name: "generated columns", server: "MySQL",
			tables: oldTable("id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(9), n INT AS (length(v)) STORED, " +
				"m INT AS (length(v)) VIRTUAL"),
			mapping: keyedBy(flush.Int64), ids: [2]string{"0", "8"},
		},
		{
			name: "int64 in text", server: "MySQL", tables: oldTable("id VARCHAR(20) PRIMARY KEY, v text"),
			mapping: keyedBy(flush.Int64), ids: equalAsFloats,
		},
		{
			name: "binary UUID as key", server: "MySQL", tables: oldTable("id BINARY(16) PRIMARY KEY, v TEXT"),
			mapping: keyedBy(flush.UUID), ids: uuids,
		},
		{
			name: "ENUM as key", server: "MySQL",
			tables:  oldTable("id ENUM('2', '1') COLLATE utf8mb4_0900_bin PRIMARY KEY, v TEXT"),
			mapping: keyedBy(flush.Text), ids: [2]string{"1", "2"},
		},
		{
			name: "another database and quoted names", server: "MySQL",
			tables: "DROP DATABASE IF EXISTS `Shop`; CREATE DATABASE `Shop`; " +
				"CREATE TABLE `Shop`.`Order items` (id BIGINT PRIMARY KEY, `größte-Zahl` text" + flushtest.VersionColumn +
				"; CREATE VIEW old AS SELECT id, `größte-Zahl` AS v FROM `Shop`.`Order items`",
			mapping: flushtest.OneColumnMapping("Shop.Order items", flush.Int64, "größte-Zahl", flush.Text),
			ids:     smallIDs,
		},
		{
			name: "invisible columns, defaults that are expressions, and other indexes", server: "MySQL",
			tables: oldTable("id BIGINT, v VARCHAR(9) INVISIBLE, n BIGINT NOT NULL DEFAULT (uuid_short()), " +
				"PRIMARY KEY (id DESC), KEY (v DESC), KEY ((upper(v)))"),
			mapping: keyedBy(flush.Int64), ids: smallIDs,
		},
		{
			name: "partitions", server: "MySQL",
			tables:  oldTable("id BIGINT PRIMARY KEY, v text") + " PARTITION BY HASH (id) PARTITIONS 3",
			mapping: keyedBy(flush.Int64), ids: smallIDs,
		},
		{
			name: "positions of an ENUM as key", server: "MariaDB",
			tables: oldTable("id ENUM('z', 'a') PRIMARY KEY, v TEXT"), mapping: keyedBy(flush.Int64),
			ids: [2]string{"1", "2"},
		},
		{
			name: "versions of rows", server: "MariaDB",
			tables:  oldTable("id BIGINT PRIMARY KEY, v text") + " WITH SYSTEM VERSIONING",
			mapping: keyedBy(flush.Int64), ids: smallIDs,
		},
		{
			name: "partitions", server: "PostgreSQL",
			tables: oldTable("id BIGINT PRIMARY KEY, v text") + " PARTITION BY RANGE (id); " +
				"CREATE TABLE old1 PARTITION OF old FOR VALUES FROM (0) TO (8); " +
				"CREATE TABLE old2 PARTITION OF old FOR VALUES FROM (8) TO (99)",
			mapping: keyedBy(flush.Int64), ids: smallIDs,
		},
		{
			name: "a default of the type", server: "PostgreSQL",
			tables:  "CREATE DOMAIN kind AS text NOT NULL DEFAULT 'x'; CREATE TABLE old (id BIGINT PRIMARY KEY, v text, k kind" + flushtest.VersionColumn,
			mapping: keyedBy(flush.Int64), ids: smallIDs,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			storetest.ForDatabases(t, []string{c.server}, func(t *testing.T, database storetest.Database) {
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
					assertDeleteUsesIndex(env, c.ids[0])
				}

				env.DeleteMarked(a)
				env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Deletes: 1})
				env.AssertRows("SELECT v FROM old", "y")
			})
		})
	}
}

// assertDeleteUsesIndex checks that PostgreSQL can use the primary key's index for deletes.
func assertDeleteUsesIndex(env *flushtest.Env, id string) {
	env.T.Helper()
	plan, err := env.NewEngine(env.Conn, nil).Plan(env.T.Context(), env.Sink, flush.PlanOptions{})
	require.NoError(env.T, err)
	_, remove, _ := strings.Cut(strings.TrimSuffix(plan.Tables[0].SQL, ";\n"), ";\n")
	tx, err := env.DB.BeginTx(env.T.Context(), nil)
	require.NoError(env.T, err)
	defer func() { _ = tx.Rollback() }()
	_, err = tx.ExecContext(env.T.Context(), "SET LOCAL enable_seqscan = off") // the table is small
	require.NoError(env.T, err)

	var explained []byte
	explain := "EXPLAIN (FORMAT JSON) " + strings.ReplaceAll(remove, "$1", "'{"+id+"}'")
	err = tx.QueryRowContext(env.T.Context(), explain).Scan(&explained)
	assert.NoError(env.T, err, remove)
	assert.Contains(env.T, string(explained), `"Index Cond"`, remove)
}

// The table has a default, and types that SQLite allows only in tables that aren't STRICT.
func TestExistingSQLiteTableKeepsTypesAndDefaults(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	m.Absent = flush.AbsentNull
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), m)
	storetest.Exec(t, env.DB, `CREATE TABLE player (id INT PRIMARY KEY, name VARCHAR(20), extra TEXT DEFAULT 'x',
			score NUMERIC, lockkeeper_version INT)`)
	require.NoError(t, env.Sink.CheckTables(t.Context()))

	env.SetMarked("player:1", "name", "123", "points", "9007199254740993")
	env.RunPass()
	env.AssertRows("SELECT id, typeof(name), name, extra, score FROM player", "1 text 123 x 9007199254740993")
}

// These rows have no version, because they predate the version column.
func TestRowsWithoutVersionAreUpdatedAndDeleted(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	m.Absent = flush.AbsentNull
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

func TestAutoIncrementColumnKeepsZero(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	m.Absent = flush.AbsentNull
	m.Write = flush.Upsert
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB, `CREATE TABLE player (id BIGINT PRIMARY KEY AUTO_INCREMENT, name LONGTEXT,
			score BIGINT, lockkeeper_version BIGINT NOT NULL DEFAULT 0)`)

		for _, name := range []string{"Ann", "Amy"} {
			env.SetMarked("player:0", "name", name)
			env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 1})
		}
		env.AssertRows(flushtest.SelectPlayers, "0 Amy -")
	}, m)
}
