package flush_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestStoredIn(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		query := w.CreateVisits()
		w.Do("HSET", "visit:1", "wall", "2026-03-02T00:00:00Z", "moment", "2026-03-02T00:00:00Z")
		w.Do("HSET", "visit:2", "wall", "2026-03-02 09:00:00", "moment", "2026-03-02 09:00:00")
		const want = "2026-03-02 08:00:00 2026-03-02 00:00:00;2026-03-02 09:00:00 2026-03-02 01:00:00"
		w.Pass()
		w.WantRows(query, want)
		ahead := map[sqlfence.Dialect]string{sqlfence.Postgres: "now() AT TIME ZONE 'UTC' + interval '7 hours'", sqlfence.SQLite: "datetime('now', '+7 hours')"}[w.Place.Kind]
		if ahead == "" {
			ahead = "UTC_TIMESTAMP() + INTERVAL 7 HOUR"
		}
		w.WantRows("SELECT count(*) FROM visit WHERE made > "+ahead, "2")
		w.WantNoDifference()

		w.Do("FLUSHALL")
		w.Load(flush.LoadOptions{})
		w.WantReply("2026-03-02T08:00:00+08:00", "HGET", "visit:1", "wall")

		m := flushtest.Visits()
		m.Keys, m.Table, m.Name, m.Take, m.Follow = "new:{id}", "", "new", true, false
		m.Values, m.Columns = m.Columns[:1], nil
		m.SQL = []string{"UPDATE visit SET wall = :wall WHERE id = :id"}
		w.EditMappings(m)
		w.Do("HSET", "new:1", "wall", "2026-03-02T03:00:00Z")
		w.Pass()
		w.WantRows(query, strings.Replace(want, "08:00", "11:00", 1))
	}, flushtest.Visits())
}

// When the clocks go back, two hours have the same digits.
func TestStoredInRepeatedHour(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "hits", Each: &flush.Each{Name: "{wall}"}, Take: true, Table: "hits",
		Key:     []flush.Column{{Name: "wall", Type: "timestamp(s)", StoredIn: "Europe/Berlin"}},
		Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
	}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		typ := "datetime"
		if w.Place.Kind == sqlfence.Postgres {
			typ = "timestamp"
		}
		w.Exec("CREATE TABLE hits (wall " + typ + " PRIMARY KEY, n bigint)")
		const midnight = 1792886400 // 2026-10-25T00:00:00Z
		for range 2 {
			w.Do("HSET", "hits", midnight, 1, midnight+3600, 10, midnight+7200, 100)
			w.Pass()
		}
		w.WantRows("SELECT n FROM hits WHERE wall = '2026-10-25 02:00:00'", "22")
		w.WantRows("SELECT n FROM hits WHERE wall = '2026-10-25 03:00:00'", "200")
	}, m)
}

func TestZoneOfDatabaseIsNoticed(t *testing.T) {
	t.Parallel()
	flushtest.OnDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.World) {
		w.CreateVisits()
		w.Exec(fmt.Sprintf(`ALTER DATABASE "%s" SET TimeZone = 'Asia/Shanghai'`, flushtest.QueryText(t, w.DB, "SELECT current_database()")))
		w.DB = w.Place.Open(t)
		for storedIn, want := range map[string]int{"Asia/Shanghai": 0, "UTC": 0, "": 3} {
			m := flushtest.Visits()
			m.Columns[2].Zone = "Asia/Shanghai"
			for i := range m.Columns {
				m.Columns[i].StoredIn = storedIn
			}
			w.EditMappings(m)
			losses, err := w.Sink.Losses(t.Context())
			w.Must(err)
			refusal := w.Sink.CheckZones(t.Context())
			if strings.Count(fmt.Sprint(losses), "time zone is Asia/Shanghai") != want || (refusal != nil) != (want > 0) {
				t.Errorf("with stored_in: %q, the losses are %q, and the zones have %v", storedIn, losses, refusal)
			}
		}
	}, flushtest.Visits())
}

// The rows of a table are read in pages of 5,000. The first page ends with digits that the clocks skip, or that they show.
func TestPagesOfRowsWithLocalTimes(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "slots", Source: flush.Sets, Missing: flush.Delete, Table: "slot",
		Key: []flush.Column{{Name: "wall", Field: "member", Type: flush.Timestamp, StoredIn: "America/New_York"}},
	}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		typ := "datetime"
		if w.Place.Kind == sqlfence.Postgres {
			typ = "timestamp"
		}
		w.Exec("CREATE TABLE slot (wall " + typ + " PRIMARY KEY)")
		var values []string
		for i := range 4999 {
			values = append(values, time.Unix(int64(i), 0).UTC().Format("('2006-01-02 15:04:05')"))
		}
		w.Exec("INSERT INTO slot VALUES "+strings.Join(values, ", "), "INSERT INTO slot VALUES ('2026-03-08 03:10:00'), ('2026-03-08 03:20:00')")
		if p := w.FirstPlan(); p.Delete != 5001 {
			t.Errorf("the plan deletes %d rows", p.Delete)
		}
		w.Exec("INSERT INTO slot VALUES ('2026-03-08 02:30:00')")
		if p := w.FirstPlan(); p.Delete != 5001 {
			t.Errorf("with a time that the clocks skip, the plan deletes %d rows", p.Delete)
		}
	}, m)
}

func TestLocalTimeForMomentInStatementIsNoticed(t *testing.T) {
	t.Parallel()
	flushtest.OnDatabases(t, []string{"MariaDB"}, func(t *testing.T, w *flushtest.World) {
		w.CreateVisits()
		for column, want := range map[string]int{"wall": 0, "moment": 1} {
			w.EditMappings(flush.Mapping{
				Keys: "new:{id}", Name: "new", Take: true, Values: flushtest.Visits().Columns[:1], SQL: []string{"UPDATE visit SET " + column + " = :wall"},
			})
			losses, err := w.Sink.Losses(t.Context())
			w.Must(err)
			if strings.Count(fmt.Sprint(losses), "remove its stored_in") != want {
				t.Errorf("for the column %s, the losses are %q", column, losses)
			}
		}
	}, flushtest.Visits())
}
