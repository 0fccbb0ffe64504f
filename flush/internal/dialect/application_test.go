package dialect_test

import (
	"database/sql"
	"math"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestDefaultsReadTheLocalClock(t *testing.T) {
	t.Run("PostgreSQL", func(t *testing.T) {
		database := storetest.NewDatabase(t, "PostgreSQL")
		q := database.Open(t)
		name := storetest.QueryValue[string](t, q, "SELECT current_database()")
		storetest.Exec(t, q, "ALTER DATABASE "+name+" SET TimeZone = 'Asia/Tokyo'")
		readsLocalClock(openApp(t, database))
	})

	for kind, server := range mysqlServers {
		t.Run(kind.String(), func(t *testing.T) {
			testcost.Long(t, "the tests that need a server of their own")
			server := sqltest.Start(t, server, sqltest.Args("--default-time-zone=+09:00"))
			for _, binarySettings := range []bool{false, true} {
				readsLocalClock(openApp(t, storetest.Database{Kind: kind, URL: server.NewDatabase(t), BinarySettings: binarySettings}))
			}
		})
	}
}

func readsLocalClock(a *app) {
	zoned := a.choose("", "timestamptz", "TIMESTAMP NULL")
	seconds := a.choose("", "extract(epoch FROM zoned)::bigint", "UNIX_TIMESTAMP(zoned)")
	isLocal := func(column string) string {
		utcNow := a.choose("", "now() AT TIME ZONE 'UTC'", "UTC_TIMESTAMP()")
		return "CASE WHEN " + column + " > " + utcNow + " + INTERVAL '8' HOUR THEN 'local' END"
	}
	onUpdate := a.choose("", "", " ON UPDATE now()")
	function := a.choose("", "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS "+
		"$$ BEGIN NEW.changed := now(); NEW.fired := now(); RETURN NEW; END $$", "")
	action := a.choose("", "EXECUTE FUNCTION f()", "SET NEW.fired = now()")
	a.create("k INT UNIQUE, n INT, plain @time, zoned "+zoned+", made @time DEFAULT now(), fired @time, changed @time"+onUpdate,
		function, "CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW "+action)

	const early, late = " 2026-01-01T00:00:00Z", " 2026-01-01T01:00:00Z"
	a.mapAndProbe(dialect.Insert, 0, "k int64")
	a.apply("1")
	a.mapAndProbe(dialect.Update, 1, "k int64", "n int64 add")
	a.apply("1 1")
	a.mapAndProbe(upsert, 1, "k int64", "plain timestamp max", "zoned timestamp max")
	for _, at := range []string{early, late, early} {
		a.apply("2" + at + at)
	}
	a.mapAndProbe(dialect.Update, 2, "plain timestamp", "zoned timestamp", "n int64 add")
	a.apply(late+late+" 5;"+early+early+" 1", 1)
	a.table = table(a.t, "t", 1, 1, "k int64", "zoned timestamp")
	a.mirror("3" + early)
	a.mirror("3" + late)

	a.assertRows("k, n, plain, "+seconds, "1 1 - -;2 5"+late+" 1767229200;3 - - 1767229200")
	for _, column := range []string{"made", "changed", "fired"} {
		a.assertRows(isLocal(column), "local;local;local")
	}

	for _, typ := range []string{"date", "text"} { // the database converts these
		a.mapAndProbe(dialect.Update, 1, "k int64", "zoned "+typ)
		a.apply("1 2026-01-01")
		a.assertRows("min("+seconds+")", "1767225600")
	}

	made := a.choose("", "timestamp", "DATETIME") + " DEFAULT now()"
	a.exec("CREATE TABLE m (k INT PRIMARY KEY, zoned " + zoned + ", made " + made + ", lockkeeper_version BIGINT)")
	a.mapAndProbe(dialect.Update, 1, "k int64", "n int64 add")
	require.NoError(a.t, a.transact(func(tx *sql.Tx) error {
		_, err := a.db.Apply(a.t.Context(), tx, a.table, dialect.WriteSet{Rows: a.parse("1 1")}, appVersion, dialect.Locking{})
		require.NoError(a.t, err)
		a.table = table(a.t, "m", 1, 1, "k int64", "zoned timestamp")
		return setRows(a.t.Context(), a.db, tx, a.table, a.parse("1"+early), nil, appVersion)
	}))
	query := "SELECT concat(" + seconds + ", coalesce(" + isLocal("made") + ", ' UTC')) FROM m"
	assertIdentical(a.t, storetest.QueryValue[string](a.t, a.admin, query), "1767225600 UTC", "a mirror with versions")
}

func (a *app) mirror(text string) {
	a.t.Helper()
	require.NoError(a.t, a.transact(func(tx *sql.Tx) error {
		return setRows(a.t.Context(), a.db, tx, a.table, a.parse(text), nil, appVersion)
	}))
}

// assertKeys pages through the table's primary keys, one per page.
func (a *app) assertKeys(text string) {
	a.t.Helper()
	var after []any
	for _, want := range append(a.parse(text), nil) {
		keys, err := a.db.Keys(a.t.Context(), a.pool, a.table, after, 1)
		require.NoError(a.t, err)
		after = append(keys, nil)[0]
		assertIdentical(a.t, after, want, "the next key")
	}
}

// omitsUUIDDashes uses the column that Django's UUIDField creates in databases without a UUID type.
func omitsUUIDDashes(a *app) {
	if a.Kind == sqlfence.Postgres {
		a.create("k varchar(32) PRIMARY KEY, n INT")
		a.assertContains(a.db.Probe(a.t.Context(), a.pool, table(a.t, "t", 1, 1, "k uuid", "n int64")), "text")
		return
	}

	const one, two = "0123456789abcdef0123456789abcdef", "1123456789abcdef0123456789abcdef"
	const dashed = "01234567-89ab-cdef-0123-456789abcdef"
	a.create("k char(32) PRIMARY KEY, n INT CHECK (n < 9), other varchar(32)",
		"INSERT INTO t VALUES ('"+one+"', 1, NULL)")

	a.mapAndProbe(dialect.Update, 1, "k uuid", "n int64 add")
	a.apply(dashed+" 1;"+two+" 1", 1)
	a.mapAndProbe(upsert, 1, "k uuid", "n int64 add", "other uuid")
	a.apply(dashed + " 1 -;" + two + " 1 " + dashed)
	a.assertRows("*", one+" 3 -;"+two+" 1 "+one)
	a.assertKeys(one + ";" + two)

	a.table = table(a.t, "t", 1, 1, "k uuid", "n int64")
	a.mirror(dashed + " 4")
	require.NoError(a.t, a.transact(func(tx *sql.Tx) error {
		return removeRows(a.t.Context(), a.db, tx, a.table, a.parse(two), 0)
	}))
	a.assertRows("k, n", one+" 4")

	read, err := a.db.Read(a.t.Context(), a.pool, a.table, a.parse(one), math.MaxInt)
	require.NoError(a.t, err)
	assertIdentical(a.t, read, a.parse(one+" 4"), "read")

	if a.Kind == sqlfence.SQLite { // a mirror with versions keeps its dashes, and a counter finds its rows
		a.create("k char(32) PRIMARY KEY, n INT, lockkeeper_version INT")
		a.table = table(a.t, "t", 1, 1, "k uuid", "n int64")
		a.mirror(one + " 1")
		a.mapAndProbe(upsert, 1, "k uuid", "n int64 add")
		a.apply(one + " 1")
		a.assertRows("k, n", dashed+" 2")
	}
}

func usesSQLiteTimeFormat(a *app) {
	if a.Kind != sqlfence.SQLite {
		return
	}

	a.create("k INT PRIMARY KEY, at DATETIME(6), lockkeeper_version INT",
		"INSERT INTO t VALUES (1, '2026-01-01 05:00:00', 0), (3, '2026-01-01 08:00:00.000000', 0)")
	a.mapAndProbe(upsert, 1, "k int64", "at timestamp max")
	a.apply("1 2026-01-01T06:00:00Z;2 2026-01-01T07:00:00.5Z")
	losses, err := a.db.Losses(a.t.Context(), a.pool, a.table)
	assert.NoError(a.t, err)
	assert.Len(a.t, losses, 0)

	a.table = table(a.t, "t", 1, 1, "k int64", "at timestamp")
	a.mirror("4 2026-01-01T09:00:00Z")
	a.assertRows("quote(at)",
		"'2026-01-01 06:00:00';'2026-01-01 07:00:00.500000';'2026-01-01 08:00:00.000000';'2026-01-01T09:00:00.000000Z'")

	const times = "2026-01-01T06:00:00Z;2026-01-01T07:00:00.5Z;2026-01-01T08:00:00Z;2026-01-01T09:00:00Z"
	a.mapAndProbe(dialect.Insert, 1, "at timestamp")
	a.apply(times)
	a.assertKeys(times)
	a.assertRows("count(*)", "4")
}

func keepsFirstValue(a *app) {
	a.create("k INT PRIMARY KEY, n INT, made @time NOT NULL, s VARCHAR(9), j "+a.choose("TEXT", "jsonb", "JSON"),
		"INSERT INTO t VALUES (1, 1, '2020-01-01 01:00:00', 'word', NULL)")
	for write, advice := range map[dialect.Write]string{
		upsert:         "{type: timestamp, default: now, merge: first}",
		dialect.Insert: "default: now}, or compute it with sql",
	} {
		a.mapTable(write, 1, "k int64", "n int64")
		a.assertContains(a.db.Probe(a.t.Context(), a.pool, a.table), advice)
	}

	a.mapAndProbe(upsert, 1, "k int64", "n int64 add", "made timestamp first", "s int64 first", "j json first")
	a.apply("1 1 2026-01-01T01:00:00Z 1 [1];2 1 2026-01-01T02:00:00Z _ _;2 1 2026-01-01T03:00:00Z _ [3]")

	const later = "1 0 2026-01-01T04:00:00Z 4 [4];2 1 2026-01-01T05:00:00Z 5 [5]"
	stored, err := a.db.LookUp(a.t.Context(), a.pool, a.table, a.parse(later), math.MaxInt)
	require.NoError(a.t, err)
	for n, want := range [][]int{nil, {1, 3}} {
		after, err := a.table.Predict(stored[n], a.parse(later)[n])
		require.NoError(a.t, err)
		var changed []int
		for i := range stored[n] {
			if !dialect.IsSameRow(stored[n][i:i+1], after[i:i+1]) {
				changed = append(changed, i)
			}
		}
		assertIdentical(a.t, changed, want, "predicted changes")
	}

	a.apply(later)
	a.mapAndProbe(dialect.Update, 1, "k int64", "s text first")
	a.apply("1 x;3 x", 1)
	a.assertRows("*", "1 2 2020-01-01T01:00:00Z word [1];2 3 2026-01-01T02:00:00Z 5 [3]")
}
