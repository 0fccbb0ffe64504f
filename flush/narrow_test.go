package flush_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestNarrowColumns: a value that a column of an existing table can't hold parks only its own key. It is
// never cut, also if the sessions of MariaDB or MySQL would cut it with a warning.
func TestNarrowColumns(t *testing.T) {
	m := flush.Mapping{Keys: "n:{id}", Table: "narrow", Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{
		{Name: "name", Type: flush.Text, Field: "n"}, {Name: "level", Type: flush.Int64}, {Name: "price", Type: flush.Decimal(10, 2)}, {Name: "city", Type: flush.Text}}}
	storetest.On(t, append([]string{"MariaDB with REPEATABLE READ", "MySQL with REPEATABLE READ"}, flushtest.DatabaseServers...), func(t *testing.T, p storetest.Place) {
		text, city := "VARCHAR(5)", "VARCHAR(5)"
		if p.IsMySQL() {
			text, city = text+" CHARACTER SET utf8mb3", city+" CHARACTER SET latin1"
		}
		if p.Plain {
			p.URL += "%3Fsql_mode=''"
		}
		w := flushtest.NewWorldOn(t, p, flushtest.StartRedis(t), m)
		storetest.Exec(t, w.DB, "CREATE TABLE narrow (id BIGINT PRIMARY KEY, name "+text+", level SMALLINT, price DECIMAL(5,2), city "+city+", lockkeeper_version BIGINT NOT NULL)")
		bad := []struct{ field, value, column, reason string }{
			{"n", "Annabel", "name", `field "n": "Annabel" does not fit into `},
			{"level", "40000", "level", `field "level": 40000 does not fit into smallint`},
			{"price", "1000", "price", `field "price": "1000.00" does not fit into `},
			{"n", "😀", "name", `field "n": "😀" has a character that utf8mb3 lacks: give the column the character set utf8mb4`},
			{"city", "Łódź", "city", `field "city": "Łódź" has a character that latin1 lacks: give the column the character set utf8mb4`},
		}
		if p.Kind == sqlfence.Postgres {
			bad = bad[:3]
		}
		for i, b := range bad {
			w.SetMarked(fmt.Sprint("n:", i), b.field, b.value)
			w.SetMarked(fmt.Sprint("n:", 10+i), "n", "Anna", "level", "-32768", "price", "999.99")
		}
		w.WantStats(w.Pass(), flush.Stats{Keys: 2 * len(bad), Upserts: len(bad), Parked: len(bad)})
		w.WantRows("SELECT count(*), min(name), min(level), min(price) FROM narrow", fmt.Sprint(len(bad), " Anna -32768 999.99"))
		for i, b := range bad {
			if p := w.GetParked(fmt.Sprint("n:", i)); p.Column != b.column || !strings.HasPrefix(p.Reason, "the database refuses it: "+b.reason) || p.Code == "" {
				t.Errorf("%+v; want %s", p, b.reason)
			}
		}
	})
}

// TestLosses: the check names the columns of an existing table that round without an error, or read a text
// by their own rules.
func TestLosses(t *testing.T) {
	m := flush.Mapping{Keys: "l:{id}", Table: "lossy", Key: []flush.Column{{Name: "id", Type: flush.Int64}}}
	for name, typ := range map[string]flush.Type{"at": "timestamp(s)", "day": flush.Timestamp, "price": flush.Decimal(12, 4), "ranking": flush.Float64,
		"whole": flush.Decimal(10, 0), "exact": flush.Decimal(9, 2), "half": flush.Float64, "late": flush.Timestamp, "lengthy": flush.Decimal(18, 2), "short": flush.Decimal(5, 2), "born": flush.Text, "tax": flush.Text, "logged": flush.Text} {
		m.Columns = append(m.Columns, flush.Column{Name: name, Type: typ})
	}
	slices.SortFunc(m.Columns, func(a, b flush.Column) int { return cmp.Compare(a.Name, b.Name) })
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		at, price, want := "DATETIME", "DECIMAL(10,2)", []string{`"at" of the table "lossy" is `, "write date in the mapping", "keeps 6 digits", "keeps the day only", "keeps 15 digits", "write timestamp in the mapping", "no room for more than 2 digits", "rounds numbers to 0 digits", "no room for more than 3 digits"}
		switch w.Place.Kind {
		case sqlfence.Postgres:
			storetest.Exec(t, w.DB, "CREATE DOMAIN cents AS DECIMAL(10,2)")
			at, price = "TIMESTAMP(0)", "cents"
		case sqlfence.SQLite:
			want = slices.Repeat([]string{"gets times as texts"}, 2)
		}
		storetest.Exec(t, w.DB, "CREATE TABLE lossy (id BIGINT PRIMARY KEY, at "+at+", day TIMESTAMP(6), price "+price+`, ranking INTEGER, whole BIGINT, exact DECIMAL(10,2),
			half FLOAT(20), late DATE, lengthy DOUBLE PRECISION, short FLOAT(20), born DATE, tax DECIMAL(8,3), logged TIMESTAMP(6) NULL, lockkeeper_version BIGINT NOT NULL)`)
		list, err := w.Sink.Losses(t.Context())
		if err != nil || len(list) != len(want) {
			t.Fatalf("%q, %v; want %q", list, err, want)
		}
		for i, part := range want {
			if !strings.Contains(list[i], part) {
				t.Errorf("%q; want %q", list[i], part)
			}
		}
	}, m)
}

// TestLongRefusal: Redis does not keep a long value that the database repeats in its error.
func TestLongRefusal(t *testing.T) {
	w := flushtest.NewWorldOn(t, storetest.NewPlace(t, "PostgreSQL"), flushtest.StartRedis(t))
	storetest.Exec(t, w.DB, `CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION $$no %$$, NEW.name; END'`)
	storetest.Exec(t, w.DB, "CREATE TRIGGER refuse BEFORE INSERT ON player FOR EACH ROW EXECUTE FUNCTION refuse()")
	w.SetMarked("player:1", "name", strings.Repeat("é", 10_000))
	w.WantStats(w.Pass(), flush.Stats{Keys: 1, Parked: 1})
	if p := w.GetParked("player:1"); !strings.Contains(p.Reason, "no éé") || len(p.Reason) > 600 || !utf8.ValidString(p.Reason) {
		t.Errorf("%d bytes: %.700q", len(p.Reason), p.Reason)
	}
}

func TestLossesOfSpellingOnSQLite(t *testing.T) {
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t), flushtest.OneColumnMapping("old", flush.UUID, "v", flush.Timestamp))
	w.Exec("CREATE TABLE old (id char(32) PRIMARY KEY, v DATETIME" + flushtest.VersionColumn)
	losses, err := w.Sink.Losses(t.Context())
	if err != nil || len(losses) != 2 || !strings.Contains(losses[0], "with dashes") || !strings.Contains(losses[1], "gets times as texts") {
		t.Errorf("the losses are %q, %v", losses, err)
	}
}
