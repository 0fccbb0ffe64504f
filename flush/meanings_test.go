package flush_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
)

// viewsBySQL takes a string for each row, and sets the column views to an expression of it.
func viewsBySQL(expression string) flush.Mapping {
	return flush.Mapping{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Name: "post",
		Values: []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "n", Field: "value", Type: flush.Int64}},
		SQL:    []string{"UPDATE post SET views = " + expression + " WHERE id = :id"},
	}
}

func TestEditThatChangesAMeaningIsPaused(t *testing.T) {
	t.Parallel()
	totals, increments, lastValues := flushtest.ViewTotals("views:{id}", false, false), flushtest.ViewTotals("views:{id}", true, true), flushtest.ViewTotals("views:{id}", true, false)
	wider := flushtest.ViewTotals("views:{id*}", false, false)
	for name, c := range map[string]struct {
		before, after flush.Mapping
		words         string
		accepted      string // the views of the first post afterwards
	}{
		"take is added":       {totals, increments, "twice", "10"},
		"take is removed":     {increments, totals, "replace the totals", "5"},
		"merge is removed":    {increments, lastValues, "merge: add back", "5"},
		"merge is added":      {lastValues, increments, "would add", "10"},
		"the pattern differs": {increments, wider, "replace the totals", "5"},
		"sql replaces merge":  {increments, viewsBySQL(":n"), "does not seem to add", "5"},
		"sql is removed":      {viewsBySQL("views + :n"), lastValues, "set merge: add", "5"},
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewWorld(t, flushtest.StartRedis(t), c.before).CreatePosts()
			w.Do("SET", "views:1", 5)
			w.Pass()
			before := flushtest.QueryText(t, w.DB, flushtest.SelectViews)
			w.Do("SET", "views:1", 5)

			w.EditMappings(c.after)
			announced, err := w.NewEngine(w.Conn, nil).PreviewPauses(t.Context())
			if err != nil || len(announced) != 1 || !strings.Contains(announced[0].Reason, c.words) {
				t.Errorf("the preview says %+v, %v; want %q", announced, err, c.words)
			}
			w.WantPauses()
			for _, mappings := range [][]flush.Mapping{{c.after}, {flushtest.Players()}, {flushtest.Players(), c.after}} { // later edits
				w.EditMappings(mappings...)
				w.Pass()
				w.WantRows(flushtest.SelectViews, before)
			}
			w.WantPauses("post*")

			s := w.NewSession()
			w.Resume("post")
			w.Must(func() error { _, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "post", nil); return err }())
			w.PassOf(s)
			w.Pass()
			w.WantPauses()
			w.WantRows(flushtest.SelectViews, c.accepted+";200;300")

			if c.before.SQL != nil || c.after.SQL != nil { // a statement that begins to add is no sign of harm
				return
			}
			w.EditMappings(c.before) // a worker with the old file is left
			w.Pass()
			w.WantPauses("post*")
			w.EditMappings(c.after)
			w.Pass()
			w.WantPauses()
		})
	}
}

func TestHarmlessEditsPauseNothing(t *testing.T) {
	t.Parallel()
	counter := flushtest.ViewTotals("views:{id}", true, true)
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), counter, flushtest.Players()).CreatePosts()
	w.Pass()
	renamed, wider, scanned := counter, counter, flushtest.Players()
	renamed.Keys, renamed.Name, renamed.Key = "views:{n}", "counter", []flush.Column{{Name: "id", Field: "n", Type: flush.Int64}}
	wider.Keys = "views:{id*}"
	scanned.Follow, scanned.Columns = true, scanned.Columns[:1]
	updater := flushtest.Players()
	updater.Keys, updater.Write, updater.Create = "rank:{id}", flush.Update, false
	for _, mappings := range [][]flush.Mapping{{scanned, renamed}, {wider}, {flushtest.Players(), updater, counter, flushtest.LogQueue()}, {counter, flushtest.Players()}} {
		w.EditMappings(mappings...)
		w.Pass()
		w.WantPauses()
	}
}

func TestAcceptanceIsForOneChange(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", true, true)).CreatePosts()
	w.Pass()
	w.EditMappings(flushtest.ViewTotals("views:{id}", true, false))
	s := w.NewSession()
	w.Do("SET", "views:1", 5)
	w.Must(w.NewEngine(w.Conn, nil).Pause(t.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
	w.Resume("post") // ends the operator's pause
	w.PassOf(s)
	w.WantPauses("post*")

	w.Resume("post")
	w.EditMappings(flushtest.ViewTotals("views:{id}", false, false))
	w.Pass()
	w.WantPauses("post*")
	w.WantRows(flushtest.SelectViews, "100;200;300")
}

func playCounter() flush.Mapping {
	return flush.Mapping{
		Keys: "plays:{id}", Source: flush.Strings, Take: true, Table: "player",
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "score", Type: flush.Int64, Merge: flush.Add}},
	}
}

func TestSecondMappingEndsNoDeletes(t *testing.T) {
	t.Parallel()
	mirror := flushtest.Players()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), mirror)
	w.SetMarked("player:1", "name", "Ann")
	w.Pass()
	mirror.Columns = mirror.Columns[:1]
	w.EditMappings(mirror, playCounter())
	w.DeleteMarked("player:1")
	w.Pass()
	w.WantPauses("player:1*")

	updater := playCounter() // as the reason advises
	updater.Write = flush.Update
	w.EditMappings(mirror, updater)
	w.PassUntilIdle(w.NewSession())
	w.WantPauses()
	w.WantRows(flushtest.SelectPlayers, "")
}

func TestOperatorsPauseOutlastsEdits(t *testing.T) {
	t.Parallel()
	mirror, counter := flushtest.Players(), playCounter()
	counter.Write = flush.Update
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), mirror)
	w.Pass()
	w.Must(w.NewEngine(w.Conn, nil).Pause(t.Context(), flush.Pause{Table: "player", Reason: "a migration"}))
	w.SetMarked("player:1", "name", "Ann")
	mirror.Columns = mirror.Columns[:1]
	w.EditMappings(mirror, counter)
	w.Pass()
	w.WantPauses("player:1", "player:2")

	w.Resume("player:2")
	w.EditMappings(counter, mirror)
	w.Pass()
	w.WantPauses("player:2")
	w.EditMappings(mirror)
	w.Pass()
	w.WantPauses("player")
	w.WantRows(flushtest.SelectPlayers, "")
	w.Resume("player")
	w.Pass() // brings the marks back
	w.Pass()
	w.WantRows(flushtest.SelectPlayers, "1 Ann -")
}

// A release records only hashes of the mappings, and the patterns that are taken.
func TestEditTogetherWithTheUpgrade(t *testing.T) {
	t.Parallel()
	mirror := flushtest.Players()
	mirror.Columns = mirror.Columns[:1]
	totals, increments := flushtest.ViewTotals("views:{id}", false, false), flushtest.ViewTotals("views:{id}", true, true)
	for name, c := range map[string]struct {
		before, after []flush.Mapping
		pauses        []string
	}{
		"no edit":          {[]flush.Mapping{increments, mirror}, []flush.Mapping{increments, mirror}, nil},
		"take is added":    {[]flush.Mapping{totals}, []flush.Mapping{increments}, []string{"post*"}},
		"take is removed":  {[]flush.Mapping{increments}, []flush.Mapping{totals}, []string{"post*"}},
		"a second mapping": {[]flush.Mapping{mirror}, []flush.Mapping{mirror, playCounter()}, []string{"player:1*"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewWorld(t, flushtest.StartRedis(t), c.before...).CreatePosts()
			w.Pass()
			w.Do("HDEL", w.Keys().Control, "meanings")
			w.EditMappings(c.after...)
			w.Pass()
			w.Pass()
			w.WantPauses(c.pauses...)
		})
	}
}

func TestRenamedJob(t *testing.T) {
	t.Parallel()
	for _, isAccepted := range []bool{false, true} {
		t.Run(fmt.Sprint("accepted: ", isAccepted), func(t *testing.T) {
			old := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
			old.Do("HSET", "views", "post_1", 1, "post_4", 9)
			old.Pass()
			w := old.Renamed("views")
			w.Do("HSET", "views", "post_1", 10)
			w.Pass()
			w.WantPauses("post*")
			w.WantRows(flushtest.SelectViews, "101;200;300")
			if isAccepted {
				w.Resume("post")
				w.Pass()
				if jobs := w.ReadStatus().StrandedJobs; !slices.Equal(jobs, []string{flushtest.JobName}) {
					t.Errorf("the stranded jobs are %q", jobs)
				}
			}

			storetest.Exec(t, w.DB, "INSERT INTO post VALUES (4, 'd', 0, 0)")
			old.RetryEntries()
			old.Pass()
			w.Pass()
			w.WantPauses()
			w.WantRows(flushtest.SelectViews, "111;200;300;9")
			if jobs := w.ReadStatus().StrandedJobs; len(jobs) > 0 {
				t.Errorf("the stranded jobs are %q", jobs)
			}
		})
	}
}

func TestNewNameEndsNoHalt(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	old := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	old.DoMarked("board", "ZADD", "10", "ann")
	old.Pass()
	server.Do(t, "SAVE")
	old.DoMarked("board", "ZADD", "100", "ann")
	old.Pass()
	server.Restart()
	old.WantHalt(old.NewSession())

	w := old.Renamed("points")
	w.DoMarked("board", "ZADD", "1", "bob")
	w.Pass()
	w.WantPauses("board*")
	w.WantRows(flushtest.SelectPoints, "ann 100")
	old.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	w.Pass()
	w.WantPauses()
}

func TestLoadRecordsTheMeanings(t *testing.T) {
	t.Parallel()
	totals := flushtest.ViewTotals("views:{id}", false, false)
	w := flushtest.NewWorld(t, flushtest.NewClient(t, redistest.Start(t).Addr()), totals).CreatePosts()
	w.Pass()
	w.Do("FLUSHALL")
	w.Load(flush.LoadOptions{})
	w.EditMappings(flushtest.ViewTotals("views:{id}", true, true))
	w.Pass()
	w.WantPauses("post*")
	w.WantRows(flushtest.SelectViews, "100;200;300")
}

func TestTwoJobsForTheSameKeys(t *testing.T) {
	t.Parallel()
	fieldOf := func(name string) flush.Mapping {
		m := flushtest.ViewCounts()
		m.Keys, m.Each, m.Columns = "post:{id}", nil, []flush.Column{{Name: name, Type: flush.Int64, Merge: flush.Add}}
		return m
	}
	first := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", true, true), fieldOf("likes")).CreatePosts()
	first.StartWorker("first", first.Sink, nil)
	first.AwaitStatus("it is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	for name, c := range map[string]struct {
		mapping flush.Mapping
		pauses  []string
	}{
		"takes":         {flushtest.ViewTotals("views:{id}", true, true), []string{"post*"}},
		"mirrors":       {flushtest.ViewTotals("views:{id*}", false, false), []string{"post*"}},
		"other-keys":    {flushtest.ViewTotals("views:{id}:week", true, true), nil},
		"another-field": {fieldOf("views"), nil},
	} {
		second := first.Renamed(name)
		second.EditMappings(c.mapping)
		second.Pass()
		second.WantPauses(c.pauses...)
	}
	first.WantPauses()
}

func TestTwoJobsForOtherFieldsOfAHash(t *testing.T) {
	t.Parallel()
	now := flush.Now
	whole := func(table string, takes bool, columns ...string) flush.Mapping {
		return flush.Mapping{Keys: "post:{id}", Take: takes, Table: table, Create: true, Key: flushtest.Columns("id int64"),
			Columns: append(flushtest.Columns(columns...), flush.Column{Name: "at", Type: flush.Timestamp, Default: &now})}
	}
	each := func(table string, takes bool, name, part string) flush.Mapping {
		return flush.Mapping{Keys: "post:{id}", Each: &flush.Each{Name: name}, Take: takes, Table: table, Create: true,
			Key: flushtest.Columns("id int64", part), Columns: flushtest.Columns("n int64 value")}
	}
	for name, c := range map[string]struct {
		first, second flush.Mapping
		pauses        []string
	}{
		"both have a clock":         {whole("a", true, "views int64"), whole("b", false, "title text"), nil},
		"both take, with a clock":   {whole("a", true, "views int64"), whole("b", true, "likes int64"), nil},
		"a clock's field is copied": {whole("a", true, "views int64"), whole("b", false, "seen timestamp at"), []string{"b*"}},
		"a pattern is taken":        {each("a", true, "views:{day}", "day date"), whole("b", false, "title text"), nil},
		"a type is taken":           {each("a", true, "{day}", "day date"), whole("b", false, "title text"), nil},
		"a pattern is copied":       {whole("a", true, "views int64"), each("b", false, "tag_{tag}", "tag text"), nil},
		"a field fits":              {each("a", true, "views_{kind}", "kind text"), whole("b", false, "views_web int64"), []string{"b*"}},
		"patterns overlap":          {each("a", true, "views:{day}", "day date"), each("b", false, "{name}", "name text"), []string{"b*"}},
	} {
		t.Run(name, func(t *testing.T) {
			first := flushtest.NewWorld(t, flushtest.StartRedis(t), c.first)
			first.Pass()
			second := first.Renamed("second")
			second.EditMappings(c.second)
			second.Pass()
			second.WantPauses(c.pauses...)
		})
	}
}

func TestEditDoesNotEraseAColumn(t *testing.T) {
	t.Parallel()
	const all = "SELECT name, points FROM player ORDER BY id"
	for _, source := range []flush.Source{flush.Hashes, flush.Documents} {
		playersWith := func(columns ...string) flush.Mapping {
			return flush.Mapping{Keys: "player:{id}", Source: source, Follow: true, Table: "player", Key: flushtest.Columns("id int64"), Columns: flushtest.Columns(columns...)}
		}
		flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
			w.Exec("CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint, level bigint DEFAULT 1, note text)")
			for id := range 3 {
				if key := fmt.Sprint("player:", id); source == flush.Hashes {
					w.Do("HSET", key, "name", "p", "score", id)
				} else {
					w.Do("SET", key, fmt.Sprintf(`{"name": "p", "score": %d}`, id))
				}
			}
			w.Pass()
			w.EditMappings(playersWith("points int64"))
			w.Pass() // the file comes before the migration
			w.Exec("ALTER TABLE player RENAME COLUMN score TO points")
			for _, m := range []flush.Mapping{playersWith("points int64"), playersWith("name text", "points int64")} {
				w.EditMappings(m)
				pauses, err := w.NewEngine(w.Conn, nil).PreviewPauses(t.Context())
				if err != nil || len(pauses) != 1 || !strings.Contains(pauses[0].Reason, "field:") {
					t.Errorf("the preview has %+v, %v", pauses, err)
				}
				w.Pass()
				w.Pass()
				w.WantPauses("player*")
				w.WantRows(all, "p 0;p 1;p 2")
			}

			w.EditMappings(playersWith("name text", "points int64 score", "level int64", "note text"))
			w.PassUntilIdle(w.NewSession())
			w.WantPauses()
			w.WantRows(all, "p 0;p 1;p 2")

			w.EditMappings(playersWith("name text", "points int64"))
			w.Pass()
			w.Resume("player")
			w.PassUntilFlushed(w.NewSession())
			w.WantRows(all, "p -;p -;p -")
		}, playersWith("name text", "score int64"))
	}
}

func TestRenamedColumnIsNoticedWithFewKeys(t *testing.T) {
	t.Parallel()
	playersWith := func(c flush.Column) flush.Mapping {
		return flush.Mapping{Keys: "player:{id}", Table: "player", Key: flushtest.Columns("id int64"), Columns: []flush.Column{{Name: "name", Type: flush.Text}, c}}
	}
	points := flush.Column{Name: "points", Type: flush.Int64}
	for name, prepare := range map[string]func(w *flushtest.World){
		"the keys have expired": func(w *flushtest.World) { w.Do("DEL", "player:1", "player:2", "player:3") },
		"most have the new field": func(w *flushtest.World) {
			w.Do("HSET", "player:1", "points", 7)
			w.Do("HSET", "player:2", "points", 7)
		},
		"absent: keep is removed too early": func(w *flushtest.World) {
			w.EditMappings(playersWith(flush.Column{Name: "points", Type: flush.Int64, Absent: flush.AbsentKeep}))
			w.Pass()
			w.WantPauses()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewWorld(t, flushtest.StartRedis(t), playersWith(flush.Column{Name: "score", Type: flush.Int64}))
			w.Exec("CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint)")
			for _, key := range []string{"player:1", "player:2", "player:3"} {
				w.SetMarked(key, "name", "p", "score", "7")
			}
			w.Pass()
			w.Exec("ALTER TABLE player RENAME COLUMN score TO points")
			prepare(w)
			w.EditMappings(playersWith(points))
			w.Pass()
			w.WantPauses("player*")

			withOtherKeys := playersWith(points)
			withOtherKeys.Keys = "p:{id}"
			w.Do("HSET", "p:1", "name", "p", "score", 7)
			w.EditMappings(withOtherKeys)
			w.Pass()
			w.Pass()
			w.WantPauses("player*")
		})
	}
}

func TestDropNeedsOneFoundRow(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewTotals("views:{id}", true, true)
	m.NoRow = flush.NoRowDrop
	count := func(w *flushtest.World, from, to int) {
		for id := from; id < to; id++ {
			w.Do("INCR", fmt.Sprint("views:", id))
		}
	}
	t.Run("many at once", func(t *testing.T) {
		w := flushtest.NewWorld(t, flushtest.StartRedis(t), m).CreatePosts()
		count(w, 100, 200)
		w.Pass()
		w.WantPauses("post")
		w.WantRows("SELECT count(*) FROM lockkeeper_parked", "100")
	})
	t.Run("one after the other", func(t *testing.T) {
		w := flushtest.NewWorld(t, flushtest.StartRedis(t), m).CreatePosts()
		s := w.NewSession()
		for id := 100; id < 125; id++ {
			count(w, id, id+1)
			w.PassOf(s)
		}
		w.WantRows("SELECT count(*) FROM lockkeeper_parked", "5")
	})
	t.Run("a row comes late", func(t *testing.T) {
		w := flushtest.NewWorld(t, flushtest.StartRedis(t), m).CreatePosts()
		count(w, 1000, 1030)
		count(w, 3, 4)
		s := w.NewSession()
		w.Await("all others are dropped", func() bool { return w.PassOf(s).Keys >= 0 && w.ReadStatus().Parked == 0 })
		w.WantPauses()
		w.WantRows(flushtest.SelectViews, "100;200;301")
	})
}

// With follow, a mark may be all that the worker ever hears of a key.
func TestMarksOfTakenKeysOutlastAnOutage(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewTotals("views:{id}", true, true)
	m.Scan, m.NoRow = flushtest.Watchdog*100, flush.NoRowDrop
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m).CreatePosts()
	s := w.NewSession()
	storetest.Exec(t, w.DB, "ALTER TABLE lockkeeper_taken RENAME TO away")
	w.DoMarked("views:1", "INCR")
	for range 20 {
		_, _ = s.Pass(t.Context())
	}
	storetest.Exec(t, w.DB, "ALTER TABLE away RENAME TO lockkeeper_taken")
	w.DoMarked("views:2", "INCR")
	w.Await("all marks are gone", func() bool { return w.PassOf(s).Keys >= 0 && w.ReadStatus().Dirty == 0 })
	w.WantRows(flushtest.SelectViews, "101;201;300")
}

// A column takes views.today from a field of that name, or from the JSON in views. Only the latter removes views.
func TestDottedFieldOfAnotherJob(t *testing.T) {
	t.Parallel()
	daily := flush.Mapping{Keys: "post:{id}", Take: true, Table: "daily", Create: true, Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64 views.today")}
	totals := flush.Mapping{Keys: "post:{id}", Follow: true, Table: "totals", Create: true, Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("views text")}
	for _, isJSON := range []bool{false, true} {
		mirror := flushtest.NewWorld(t, flushtest.StartRedis(t), totals)
		taker := mirror.Renamed("daily")
		taker.EditMappings(daily)
		mirror.Pass()
		s := taker.NewSession()
		if isJSON {
			taker.Do("HSET", "post:1", "views", `{"today":3}`)
			taker.PassOf(s)
			taker.WantPauses("daily*")
			taker.WantReply(`{"today":3}`, "HGET", "post:1", "views")
			continue
		}
		taker.Do("HSET", "post:1", "views", 100, "views.today", 3)
		taker.PassOf(s)
		mirror.Pass()
		taker.WantPauses()
		mirror.WantPauses()
		mirror.WantRows("SELECT n, views FROM daily, totals", "3 100")
	}
}

func TestRenamedJobHasASuccessor(t *testing.T) {
	t.Parallel()
	for _, m := range []flush.Mapping{flushtest.LogQueue(), flushtest.ScannedPlayers()} {
		old := flushtest.NewWorld(t, flushtest.StartRedis(t), m)
		old.Pass()
		old.Renamed("new").Pass()
		if got := old.ReadStatus().Successor; got != "new" {
			t.Errorf("the successor is %q", got)
		}
		old.SetMarked("player:1", "points", "1")
		if got := old.ReadStatus().Successor; got != "" {
			t.Errorf("the application still marks for the old job, and the successor is %q", got)
		}
	}
}
