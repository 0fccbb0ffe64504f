package flush_test

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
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
			storetest.On(t, []string{c.place}, func(t *testing.T, p storetest.Place) {
				w := flushtest.NewWorldOn(t, p, flushtest.StartMiniredis(t), c.mapping)
				w.Exec(strings.Split(c.tables, "; ")...)
				if err := errors.Join(w.Sink.CheckTables(t.Context()), w.Sink.CheckWrites(t.Context())); err != nil {
					t.Error(err)
				}
				a, b := "a:"+c.ids[0], "a:"+c.ids[1]
				w.SetMarked(a, "v", "x")
				w.SetMarked(b, "v", "x")
				w.WantStats(w.Pass(), flush.Stats{Keys: 2, Upserts: 2})
				w.SetMarked(b, "v", "y")
				w.WantStats(w.Pass(), flush.Stats{Keys: 1, Upserts: 1})
				w.WantRows("SELECT v FROM old ORDER BY v", "x;y")
				found, err := w.NewEngine(w.Conn, nil).Verify(t.Context(), w.Sink, flush.VerifyOptions{})
				if err != nil || found[0].Same != 2 || found[0].Rows != 2 || found[0].Orphans != 0 {
					t.Errorf("verify: %+v, %v", found, err)
				}
				if p.Kind == sqlfence.Postgres {
					wantIndex(w, c.ids[0])
				}
				w.DeleteMarked(a)
				w.WantStats(w.Pass(), flush.Stats{Keys: 1, Deletes: 1})
				w.WantRows("SELECT v FROM old", "y")
			})
		})
	}
}

// wantIndex checks that PostgreSQL can find the rows to delete with the index of the key.
func wantIndex(w *flushtest.World, id string) {
	w.T.Helper()
	plan, err := w.NewEngine(w.Conn, nil).Plan(w.T.Context(), w.Sink, flush.PlanOptions{})
	if err != nil {
		w.T.Fatal(err)
	}
	_, remove, _ := strings.Cut(strings.TrimSuffix(plan.Tables[0].SQL, ";\n"), ";\n")
	tx, err := w.DB.BeginTx(w.T.Context(), nil)
	if err != nil {
		w.T.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(w.T.Context(), "SET LOCAL enable_seqscan = off"); err != nil { // the table is small
		w.T.Fatal(err)
	}
	var explained []byte
	err = tx.QueryRowContext(w.T.Context(), "EXPLAIN (FORMAT JSON) "+strings.ReplaceAll(remove, "$1", "'{"+id+"}'")).Scan(&explained)
	if err != nil || !strings.Contains(string(explained), `"Index Cond"`) {
		w.T.Errorf("%s\nuses no index: %s, %v", remove, explained, err)
	}
}

// TestTableDoesNotFit: the check names a column that can never be written, with the remedy.
func TestTableDoesNotFit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ place, tables, column, want string }{
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v inet" + flushtest.VersionColumn, "v int64", `the column "v" of the table "old" is of the type inet, which does not take the mapping's type int64: write text in the mapping`},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v timestamptz" + flushtest.VersionColumn, "v int64", "write timestamp in the mapping"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v bytea" + flushtest.VersionColumn, "v text", "write bytes in the mapping"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn, "v bytes", "write text in the mapping"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v boolean" + flushtest.VersionColumn, "v int64", "write bool in the mapping"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, w INT, v INT GENERATED ALWAYS AS (w + 1) STORED" + flushtest.VersionColumn, "v int64", `the column "v" of the table "old" is computed`},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v INT GENERATED ALWAYS AS IDENTITY" + flushtest.VersionColumn, "v int64", "take it out of the mapping"},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text, w text NOT NULL" + flushtest.VersionColumn, "v text", `the column "w" of the table "old" is NOT NULL`},
		{"PostgreSQL", "CREATE TABLE base (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + "; CREATE VIEW old AS SELECT * FROM base", "v text", "is a view"},
		{"PostgreSQL", `CREATE TABLE "Old" (id BIGINT PRIMARY KEY, v text` + flushtest.VersionColumn, "v text", `there is no table "old", but "Old"`},
		{"PostgreSQL", `CREATE TABLE old (id BIGINT PRIMARY KEY, "V" text` + flushtest.VersionColumn, "v text", `has no column "v", but "V"`},
		{"PostgreSQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn, "V text", `has no column "V", but "v"`},
		{"MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, v INT" + flushtest.VersionColumn, "v timestamp", "is of the type int(11), which does not take the mapping's type timestamp: write int64 in the mapping"},
		{"MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, v BIT(8)" + flushtest.VersionColumn, "v text", "write uint64 in the mapping"},
		{"MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, w INT, v INT AS (w + 1) VIRTUAL" + flushtest.VersionColumn, "v int64", `the column "v" of the table "old" is computed`},
		{"MariaDB", "CREATE TABLE old (id BIGINT PRIMARY KEY, w INT, v INT AS (w + 1) STORED" + flushtest.VersionColumn, "v int64", `the column "v" of the table "old" is computed`},
		{"MariaDB", "CREATE TABLE base (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + "; CREATE VIEW old AS SELECT * FROM base", "v text", "is a view"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v INT" + flushtest.VersionColumn, "v timestamp", "is of the type int, which does not take the mapping's type timestamp: write int64 in the mapping"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v BIT(8)" + flushtest.VersionColumn, "v text", "write uint64 in the mapping"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v JSON" + flushtest.VersionColumn, "v bytes", "write json in the mapping"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, w INT, v INT AS (w + 1)" + flushtest.VersionColumn, "v int64", `the column "v" of the table "old" is computed`},
		{"MySQL", "CREATE TABLE base (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn + "; CREATE VIEW old AS SELECT * FROM base", "v text", "is a view"},
		{"MySQL", "CREATE TABLE old (id BIGINT PRIMARY KEY, v text, w INT NOT NULL INVISIBLE" + flushtest.VersionColumn, "v text", `the column "w" of the table "old" is NOT NULL`},
		{"MySQL", "SET sql_generate_invisible_primary_key = 1; CREATE TABLE old (id BIGINT, v text" + flushtest.VersionColumn, "v text", `has the primary key (my_row_id), and the mapping has the key (id)`},
		{"SQLite", "CREATE TABLE old (id INTEGER PRIMARY KEY, w INT, v INT AS (w + 1)" + flushtest.VersionColumn, "v int64", `the column "v" of the table "old" is computed`},
		{"SQLite", "CREATE TABLE old (id INTEGER PRIMARY KEY, w INT, v INT AS (w + 1) STORED" + flushtest.VersionColumn, "v int64", `the column "v" of the table "old" is computed`},
		{"SQLite", "CREATE TABLE base (id INTEGER PRIMARY KEY, v text" + flushtest.VersionColumn + "; CREATE VIEW old AS SELECT * FROM base", "v text", "is a view"},
	} {
		t.Run(c.want, func(t *testing.T) {
			p := storetest.NewPlace(t, c.place)
			db := p.Open(t)
			for statement := range strings.SplitSeq(c.tables, "; ") {
				storetest.Exec(t, db, statement)
			}
			name, typ, _ := strings.Cut(c.column, " ")
			sink, err := flush.NewSQL(db, p.Kind, []flush.Mapping{flushtest.OneColumnMapping("old", flush.Int64, name, flush.Type(typ))})
			if err != nil {
				t.Fatal(err)
			}
			if err := sink.CheckTables(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%s: got %v", c.tables, err)
			}
		})
	}
}

// TestKeysOfOneRow: a key column can have one row for different keys. The check names it with a remedy. It is
// still written, but no row of an existing key is deleted. After the remedy each key has its row.
func TestKeysOfOneRow(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	type column struct {
		declared string
		typ      flush.Type
		ids      [2]string
		want     string
	}
	columns := map[string][]column{"PostgreSQL": {
		{"inet", flush.Text, [2]string{"2001:DB8::1", "2001:db8::1"}, "is of the type inet, "},
		{"inet", flush.Text, [2]string{"10.0.0.1", "10.0.0.1/32"}, "is of the type inet, "},
		{"time", flush.Text, [2]string{"09:30", "09:30:00"}, "is of the type time without time zone, "},
		{"citext", flush.Text, [2]string{"Ann", "ann"}, "is of the type citext, "},
		{"numeric(9,2)", flush.Text, [2]string{"7", "7.0"}, "is of the type numeric(9,2), "},
		{"double precision", flush.Int64, [2]string{"9007199254740993", "9007199254740992"}, "is of the type double precision, "},
		{"text COLLATE nocase", flush.Text, [2]string{"Ann", "ann"}, `has the collation "nocase", `},
		{"integer", flush.Text, [2]string{"07", "7"}, "write int64 in the mapping"},
	}, "MariaDB": {
		{"INET6", flush.Text, [2]string{"2001:DB8::1", "2001:db8::1"}, "is of the type inet6, "},
		{"TIME", flush.Text, [2]string{"09:30", "09:30:00"}, "is of the type time, "},
		{"SET('a','b')", flush.Text, [2]string{"a,b", "b,a"}, "is of the type set('a','b'), "},
		{"YEAR", flush.Int64, [2]string{"26", "2026"}, "is of the type year(4), "},
		{"VARCHAR(5) COLLATE utf8mb4_general_ci", flush.Text, [2]string{"Ann", "ann"}, "has the collation utf8mb4_general_ci, "},
		{"VARCHAR(5) COLLATE utf8mb4_general_ci", flush.Bytes, [2]string{"Ann", "ann"}, "has the collation utf8mb4_general_ci, "},
		{"INT UNSIGNED", flush.Text, [2]string{"07", "7"}, "is of the type int(10) unsigned, "},
		{"DATE", flush.Text, [2]string{"2026-7-1", "2026-07-01"}, "is of the type date, "},
	}, "MySQL": {
		{"TIME", flush.Text, [2]string{"09:30", "09:30:00"}, "is of the type time, "},
		{"SET('a','b')", flush.Text, [2]string{"a,b", "b,a"}, "is of the type set('a','b'), "},
		{"YEAR", flush.Int64, [2]string{"26", "2026"}, "is of the type year, "},
		{"VARCHAR(5)", flush.Text, [2]string{"Ann", "änn"}, "has the collation utf8mb4_0900_ai_ci, "},
		{"VARCHAR(5) COLLATE utf8mb4_bin", flush.Text, [2]string{"Ann", "Ann "}, "has the collation utf8mb4_bin, "},
		{"INT UNSIGNED", flush.Text, [2]string{"07", "7"}, "is of the type int unsigned, "},
		{"DATE", flush.Text, [2]string{"2026-7-1", "2026-07-01"}, "is of the type date, "},
	}, "SQLite": {
		{"TEXT COLLATE NOCASE", flush.Text, [2]string{"Ann", "ann"}, "has the collation NOCASE "},
		{"REAL", flush.Int64, [2]string{"9007199254740993", "9007199254740992"}, "is of the type REAL, "},
	}}
	storetest.On(t, storetest.Kinds, func(t *testing.T, p storetest.Place) {
		_, place, _ := strings.Cut(t.Name(), "/")
		db := p.Open(t)
		if p.Kind == sqlfence.Postgres {
			storetest.Exec(t, db, "CREATE EXTENSION citext")
			storetest.Exec(t, db, "CREATE COLLATION nocase (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
		}
		var mappings []flush.Mapping
		for i, c := range columns[place] {
			m := flushtest.OneColumnMapping(fmt.Sprint("one", i), c.typ, "v", flush.Text)
			m.Keys, m.Scan, m.ScanDeletes = m.Table+":{id*}", time.Hour, 1
			mappings = append(mappings, m)
			storetest.Exec(t, db, "CREATE TABLE "+m.Table+" (id "+c.declared+" NOT NULL PRIMARY KEY, v TEXT"+flushtest.VersionColumn)
		}
		w := flushtest.NewWorldOn(t, p, flushtest.StartRedis(t), mappings...)
		for i, c := range columns[place] {
			table := mappings[i].Table
			w.SetMarked(table+":"+c.ids[0], "v", "x")
			w.Pass()
			w.SetMarked(table+":"+c.ids[1], "v", "x")
			w.Pass()
			w.WantRows("SELECT count(*) FROM "+table, "1")
			_, err := w.NewEngine(w.Conn, nil).Verify(t.Context(), w.Sink, flush.VerifyOptions{Table: table, Repair: true, Deletes: 1})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s as %s: verify: got %v, want %q", c.declared, c.typ, err, c.want)
				continue
			}
			wantNoScanDeletes(w, table, c.ids[0], c.want)
			refused := w.Sink.CheckTables(t.Context())
			if c.typ == flush.Bytes && strings.Contains(fmt.Sprint(refused), "table "+table+" ") {
				t.Errorf("a bytes key, which the first release accepts, is refused: %v", refused)
			}
			warned, lerr := w.Sink.Losses(t.Context())
			if told := fmt.Sprint(refused, warned); lerr != nil || !strings.Contains(told, errors.Unwrap(err).Error()) {
				t.Errorf("%s as %s: check: got %s, %v, want %v", c.declared, c.typ, told, lerr, err)
			}
			_, remedy, found := strings.Cut(err.Error(), ": ALTER TABLE ")
			if !found {
				continue
			}
			storetest.Exec(t, db, "ALTER TABLE "+remedy)
			o := flush.VerifyOptions{Table: table, Repair: true, Deletes: 1}
			for range 2 { // the first run marks the missing rows
				if _, err := w.NewEngine(w.Conn, nil).Verify(t.Context(), w.Sink, o); err != nil {
					t.Errorf("%s as %s: after the remedy: %v", c.declared, c.typ, err)
				}
				w.Pass()
			}
			w.WantRows("SELECT count(*) FROM "+table, "2")
		}
	})
}

// wantNoScanDeletes checks that a scan leaves the row of a missing key, because another key has the same row.
func wantNoScanDeletes(w *flushtest.World, table, id, want string) {
	w.T.Helper()
	e := w.NewEngine(w.Conn, nil)
	if _, err := e.Scan(w.T.Context(), table); err != nil {
		w.T.Error(err)
	}
	w.Do("DEL", table+":"+id)
	if result, err := e.Scan(w.T.Context(), table); err == nil || !strings.Contains(err.Error(), want) || result.Gone != 1 || result.Deleted != 0 {
		w.T.Errorf("scan of %s: %+v, %v; want %q", table, result, err, want)
	}
	w.Pass()
	w.WantRows("SELECT count(*) FROM "+table, "1")
	w.Do("HSET", table+":"+id, "v", "x")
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
			w := flushtest.NewWorldOn(t, storetest.NewPlace(t, c.place), flushtest.StartMiniredis(t), flushtest.OneColumnMapping("old", c.typ, "v", flush.Text))
			w.Exec(strings.Split(c.tables, "; ")...)
			w.SetMarked("a:"+c.good, "v", "x")
			w.SetMarked("a:"+c.bad, "v", "x")
			w.WantStats(w.Pass(), flush.Stats{Keys: 2, Upserts: 1, Parked: 1})
			unmarked := "a:" + c.bad[:len(c.bad)-1] + "1"
			w.Do("HSET", unmarked, "v", "x")
			found, err := w.NewEngine(w.Conn, nil).Verify(t.Context(), w.Sink, flush.VerifyOptions{Deletes: 1, Repair: true})
			if err != nil || found[0].Same != 1 || found[0].Differ+found[0].Unreadable != 1 || found[0].Orphans != 0 {
				t.Errorf("verify: %+v, %v", found, err)
			}
			w.DeleteMarked("a:" + c.bad)
			w.DeleteMarked(unmarked)
			if s := w.Pass(); s.Parked != 0 {
				t.Errorf("deleted: %+v", s)
			}
			w.WantRows("SELECT count(*) FROM old", "1")
		})
	}
}

// TestTableCannotBeWritten: a table has the right columns, but this user, or an upsert, can't write to it.
func TestTableCannotBeWritten(t *testing.T) {
	const table = "CREATE TABLE old (id BIGINT PRIMARY KEY, v text" + flushtest.VersionColumn
	for _, c := range []struct{ what, place, statements, code string }{
		{"rights", "PostgreSQL", "DROP ROLE IF EXISTS reader; CREATE ROLE reader LOGIN; GRANT SELECT, INSERT ON old TO reader", "42501"},
		{"rights", "MariaDB", "CREATE OR REPLACE USER reader IDENTIFIED BY 'pw'; GRANT SELECT, INSERT ON old TO reader", "1142"},
		{"rights", "MySQL", "DROP USER IF EXISTS reader; CREATE USER reader IDENTIFIED BY 'pw'; GRANT SELECT, INSERT ON old TO reader", "1142"},
		{"rules", "PostgreSQL", "DROP ROLE IF EXISTS reader; CREATE ROLE reader LOGIN; GRANT ALL ON old TO reader; CREATE RULE r AS ON INSERT TO old DO ALSO SELECT 1", "0A000"},
	} {
		t.Run(c.place+" "+c.what, func(t *testing.T) {
			p := storetest.NewPlace(t, c.place)
			admin := p.Open(t)
			for statement := range strings.SplitSeq(table+"; "+c.statements, "; ") {
				storetest.Exec(t, admin, statement)
			}
			u, err := url.Parse(p.URL)
			if err != nil {
				t.Fatal(err)
			}
			u.User = url.UserPassword("reader", "pw")
			p.URL = u.String()
			sink, err := flush.NewSQL(p.Open(t), p.Kind, []flush.Mapping{flushtest.OneColumnMapping("old", flush.Int64, "v", flush.Text)})
			if err != nil {
				t.Fatal(err)
			}
			sink.Codes(store.ErrorCode)
			if err := sink.CheckTables(t.Context()); err != nil {
				t.Error(err)
			}
			if err := sink.CheckWrites(t.Context()); store.ErrorCode(err) != c.code || !strings.Contains(err.Error(), `write to the table "old"`) {
				t.Errorf("got %v, want the code %s", err, c.code)
			}
			storetest.Exec(t, admin, "DROP TABLE old") // also drops the rights
		})
	}
}

// TestSQLiteTypes: a table that Lockkeeper creates refuses values of other types. It is not STRICT, because
// only SQLite since 3.37 has such tables (https://www.sqlite.org/releaselog/3_37_2.html).
func TestSQLiteTypes(t *testing.T) {
	p := storetest.NewPlace(t, "SQLite")
	m := flush.Mapping{Keys: "a:{id}", Table: "a", Create: true, Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{
		{Name: "t", Type: flush.Text}, {Name: "b", Type: flush.Bytes}, {Name: "r", Type: flush.Float64}, {Name: "i", Type: flush.Int64}}}
	w := flushtest.NewWorldOn(t, p, flushtest.StartMiniredis(t), m)
	if schema := p.Schema(t, w.DB); strings.Contains(schema, "STRICT") {
		t.Error(schema)
	}
	for values, good := range map[string]bool{
		"1, 'x', x'61', 1.5, 9223372036854775807": true, "2, NULL, NULL, NULL, NULL": true, "3, '', x'', 1, -1": true, "4, 5, x'', '1', '7'": true, // numbers are converted, as in a STRICT table
		"x'61', 'x', x'61', 1.5, 1": false, "11, x'61', x'61', 1.5, 1": false, "12, 'x', 'y', 1.5, 1": false, "13, 'x', 5, 1.5, 1": false,
		"14, 'x', x'61', 'y', 1": false, "15, 'x', x'61', x'61', 1": false, "16, 'x', x'61', 1.5, 'y'": false, "17, 'x', x'61', 1.5, 1.5": false, "18, 'x', x'61', 1.5, x'61'": false, "19, 'x', x'61', 1.5, 1e300": false,
	} {
		if _, err := w.DB.ExecContext(t.Context(), "INSERT INTO a VALUES ("+values+", 0)"); (err == nil) != good {
			t.Errorf("(%s): %v", values, err)
		}
	}
}
