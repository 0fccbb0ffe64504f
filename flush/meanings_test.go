package flush_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
)

// viewTotals writes a string for each row to the column views. With adds, it takes increments.
func viewTotals(keys string, takes, adds bool) flush.Mapping {
	m := viewKeys()
	m.Keys, m.Take, m.Follow, m.Columns = keys, takes, !takes, []flush.Column{{Name: "views", Type: flush.Int64}}
	if adds {
		m.Columns[0].Merge = flush.Add
	}
	return m
}

// viewsBySQL takes a string for each row, and sets the column views to an expression of it.
func viewsBySQL(expression string) flush.Mapping {
	return flush.Mapping{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Name: "post",
		Values: []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "n", Field: "value", Type: flush.Int64}},
		SQL:    []string{"UPDATE post SET views = " + expression + " WHERE id = :id"},
	}
}

// edit gives the next workers other mappings.
func (w *world) edit(mappings ...flush.Mapping) {
	w.t.Helper()
	w.cfg.Mappings = mappings
	w.sink = w.newSink(w.db)
	w.succeeds(w.sink.Migrate(w.t.Context()))
}

// wantPauses compares the names of the paused mappings. A star marks one that changes a meaning.
func (w *world) wantPauses(want ...string) {
	w.t.Helper()
	var names []string
	pauses := w.readStatus().Pauses
	for _, p := range pauses {
		if p.ChangesMeaning {
			p.Table += "*"
		}
		names = append(names, p.Table)
	}
	if !slices.Equal(names, want) {
		w.t.Errorf("the pauses are %+v, want %q", pauses, want)
	}
}

func TestEditThatChangesAMeaningIsPaused(t *testing.T) {
	t.Parallel()
	totals, increments, lastValues := viewTotals("views:{id}", false, false), viewTotals("views:{id}", true, true), viewTotals("views:{id}", true, false)
	wider := viewTotals("views:{id*}", false, false)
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
			w := newWorld(t, realRedis(t), c.before).createPosts()
			w.do("SET", "views:1", 5)
			w.pass()
			before := dump(t, w.db, allViews)
			w.do("SET", "views:1", 5)

			w.edit(c.after)
			announced, err := w.engine(w.conn, nil).PreviewPauses(t.Context())
			if err != nil || len(announced) != 1 || !strings.Contains(announced[0].Reason, c.words) {
				t.Errorf("the preview says %+v, %v; want %q", announced, err, c.words)
			}
			w.wantPauses()
			for _, mappings := range [][]flush.Mapping{{c.after}, {players()}, {players(), c.after}} { // later edits
				w.edit(mappings...)
				w.pass()
				w.rows(allViews, before)
			}
			w.wantPauses("post*")

			s := w.session()
			w.resume("post")
			w.succeeds(func() error { _, err := w.engine(w.conn, nil).Resync(t.Context(), "post", nil); return err }())
			w.passOf(s)
			w.pass()
			w.wantPauses()
			w.rows(allViews, c.accepted+";200;300")

			if c.before.SQL != nil || c.after.SQL != nil { // a statement that begins to add is no sign of harm
				return
			}
			w.edit(c.before) // a worker with the old file is left
			w.pass()
			w.wantPauses("post*")
			w.edit(c.after)
			w.pass()
			w.wantPauses()
		})
	}
}

func TestHarmlessEditsPauseNothing(t *testing.T) {
	t.Parallel()
	counter := viewTotals("views:{id}", true, true)
	w := newWorld(t, realRedis(t), counter, players()).createPosts()
	w.pass()
	renamed, wider, scanned := counter, counter, players()
	renamed.Keys, renamed.Name, renamed.Key = "views:{n}", "counter", []flush.Column{{Name: "id", Field: "n", Type: flush.Int64}}
	wider.Keys = "views:{id*}"
	scanned.Follow, scanned.Columns = true, scanned.Columns[:1]
	updater := players()
	updater.Keys, updater.Write, updater.Create = "rank:{id}", flush.Update, false
	for _, mappings := range [][]flush.Mapping{{scanned, renamed}, {wider}, {players(), updater, counter, logQueue()}, {counter, players()}} {
		w.edit(mappings...)
		w.pass()
		w.wantPauses()
	}
}

func TestAcceptanceIsForOneChange(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), viewTotals("views:{id}", true, true)).createPosts()
	w.pass()
	w.edit(viewTotals("views:{id}", true, false))
	s := w.session()
	w.do("SET", "views:1", 5)
	w.succeeds(w.engine(w.conn, nil).Pause(t.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
	w.resume("post") // ends the operator's pause
	w.passOf(s)
	w.wantPauses("post*")

	w.resume("post")
	w.edit(viewTotals("views:{id}", false, false))
	w.pass()
	w.wantPauses("post*")
	w.rows(allViews, "100;200;300")
}

func playCounter() flush.Mapping {
	return flush.Mapping{
		Keys: "plays:{id}", Source: flush.Strings, Take: true, Table: "player",
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "score", Type: flush.Int64, Merge: flush.Add}},
	}
}

func TestSecondMappingEndsNoDeletes(t *testing.T) {
	t.Parallel()
	mirror := players()
	w := newWorld(t, realRedis(t), mirror)
	w.set("player:1", "name", "Ann")
	w.pass()
	mirror.Columns = mirror.Columns[:1]
	w.edit(mirror, playCounter())
	w.remove("player:1")
	w.pass()
	w.wantPauses("player:1*")

	updater := playCounter() // as the reason advises
	updater.Write = flush.Update
	w.edit(mirror, updater)
	w.allPasses(w.session())
	w.wantPauses()
	w.rows(allPlayers, "")
}

func TestOperatorsPauseOutlastsEdits(t *testing.T) {
	t.Parallel()
	mirror, counter := players(), playCounter()
	counter.Write = flush.Update
	w := newWorld(t, realRedis(t), mirror)
	w.pass()
	w.succeeds(w.engine(w.conn, nil).Pause(t.Context(), flush.Pause{Table: "player", Reason: "a migration"}))
	w.set("player:1", "name", "Ann")
	mirror.Columns = mirror.Columns[:1]
	w.edit(mirror, counter)
	w.pass()
	w.wantPauses("player:1", "player:2")

	w.resume("player:2")
	w.edit(counter, mirror)
	w.pass()
	w.wantPauses("player:2")
	w.edit(mirror)
	w.pass()
	w.wantPauses("player")
	w.rows(allPlayers, "")
	w.resume("player")
	w.pass() // brings the marks back
	w.pass()
	w.rows(allPlayers, "1 Ann -")
}

// A release records only hashes of the mappings, and the patterns that are taken.
func TestEditTogetherWithTheUpgrade(t *testing.T) {
	t.Parallel()
	mirror := players()
	mirror.Columns = mirror.Columns[:1]
	totals, increments := viewTotals("views:{id}", false, false), viewTotals("views:{id}", true, true)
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
			w := newWorld(t, realRedis(t), c.before...).createPosts()
			w.pass()
			w.do("HDEL", w.keys().Control, "meanings")
			w.edit(c.after...)
			w.pass()
			w.pass()
			w.wantPauses(c.pauses...)
		})
	}
}

// renamed returns the same job under another name.
func (w *world) renamed(name string) *world {
	other := *w
	other.cfg.Job = name
	return &other
}

func TestRenamedJob(t *testing.T) {
	t.Parallel()
	for _, isAccepted := range []bool{false, true} {
		t.Run(fmt.Sprint("accepted: ", isAccepted), func(t *testing.T) {
			old := newWorld(t, realRedis(t), viewCounts()).createPosts()
			old.do("HSET", "views", "post_1", 1, "post_4", 9)
			old.pass()
			w := old.renamed("views")
			w.do("HSET", "views", "post_1", 10)
			w.pass()
			w.wantPauses("post*")
			w.rows(allViews, "101;200;300")
			if isAccepted {
				w.resume("post")
				w.pass()
				if jobs := w.readStatus().StrandedJobs; !slices.Equal(jobs, []string{job}) {
					t.Errorf("the stranded jobs are %q", jobs)
				}
			}

			storetest.Exec(t, w.db, "INSERT INTO post VALUES (4, 'd', 0, 0)")
			old.retryEntries()
			old.pass()
			w.pass()
			w.wantPauses()
			w.rows(allViews, "111;200;300;9")
			if jobs := w.readStatus().StrandedJobs; len(jobs) > 0 {
				t.Errorf("the stranded jobs are %q", jobs)
			}
		})
	}
}

func TestNewNameEndsNoHalt(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	old := newWorld(t, client(t, server.Addr()), leaderboard())
	old.change("board", "ZADD", "10", "ann")
	old.pass()
	server.Do(t, "SAVE")
	old.change("board", "ZADD", "100", "ann")
	old.pass()
	server.Restart()
	old.wantHold(old.session())

	w := old.renamed("points")
	w.change("board", "ZADD", "1", "bob")
	w.pass()
	w.wantPauses("board*")
	w.rows(allPoints, "ann 100")
	old.load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	w.pass()
	w.wantPauses()
}

func TestLoadRecordsTheMeanings(t *testing.T) {
	t.Parallel()
	totals := viewTotals("views:{id}", false, false)
	w := newWorld(t, client(t, redistest.Start(t).Addr()), totals).createPosts()
	w.pass()
	w.do("FLUSHALL")
	w.load(flush.LoadOptions{})
	w.edit(viewTotals("views:{id}", true, true))
	w.pass()
	w.wantPauses("post*")
	w.rows(allViews, "100;200;300")
}

func TestTwoJobsForTheSameKeys(t *testing.T) {
	t.Parallel()
	fieldOf := func(name string) flush.Mapping {
		m := viewCounts()
		m.Keys, m.Each, m.Columns = "post:{id}", nil, []flush.Column{{Name: name, Type: flush.Int64, Merge: flush.Add}}
		return m
	}
	first := newWorld(t, realRedis(t), viewTotals("views:{id}", true, true), fieldOf("likes")).createPosts()
	first.runWorker("first", first.sink, nil)
	first.awaitStatus("it is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	for name, c := range map[string]struct {
		mapping flush.Mapping
		pauses  []string
	}{
		"takes":         {viewTotals("views:{id}", true, true), []string{"post*"}},
		"mirrors":       {viewTotals("views:{id*}", false, false), []string{"post*"}},
		"other-keys":    {viewTotals("views:{id}:week", true, true), nil},
		"another-field": {fieldOf("views"), nil},
	} {
		second := first.renamed(name)
		second.edit(c.mapping)
		second.pass()
		second.wantPauses(c.pauses...)
	}
	first.wantPauses()
}

func TestTwoJobsForOtherFieldsOfAHash(t *testing.T) {
	t.Parallel()
	now := flush.Now
	whole := func(table string, takes bool, columns ...string) flush.Mapping {
		return flush.Mapping{Keys: "post:{id}", Take: takes, Table: table, Create: true, Key: columnsOf("id int64"),
			Columns: append(columnsOf(columns...), flush.Column{Name: "at", Type: flush.Timestamp, Default: &now})}
	}
	each := func(table string, takes bool, name, part string) flush.Mapping {
		return flush.Mapping{Keys: "post:{id}", Each: &flush.Each{Name: name}, Take: takes, Table: table, Create: true,
			Key: columnsOf("id int64", part), Columns: columnsOf("n int64 value")}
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
			first := newWorld(t, realRedis(t), c.first)
			first.pass()
			second := first.renamed("second")
			second.edit(c.second)
			second.pass()
			second.wantPauses(c.pauses...)
		})
	}
}

func TestEditDoesNotEraseAColumn(t *testing.T) {
	t.Parallel()
	const all = "SELECT name, points FROM player ORDER BY id"
	for _, source := range []flush.Source{flush.Hashes, flush.Documents} {
		playersWith := func(columns ...string) flush.Mapping {
			return flush.Mapping{Keys: "player:{id}", Source: source, Follow: true, Table: "player", Key: columnsOf("id int64"), Columns: columnsOf(columns...)}
		}
		onDatabases(t, func(t *testing.T, w *world) {
			w.execAll("CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint, level bigint DEFAULT 1, note text)")
			for id := range 3 {
				if key := fmt.Sprint("player:", id); source == flush.Hashes {
					w.do("HSET", key, "name", "p", "score", id)
				} else {
					w.do("SET", key, fmt.Sprintf(`{"name": "p", "score": %d}`, id))
				}
			}
			w.pass()
			w.edit(playersWith("points int64"))
			w.pass() // the file comes before the migration
			w.execAll("ALTER TABLE player RENAME COLUMN score TO points")
			for _, m := range []flush.Mapping{playersWith("points int64"), playersWith("name text", "points int64")} {
				w.edit(m)
				pauses, err := w.engine(w.conn, nil).PreviewPauses(t.Context())
				if err != nil || len(pauses) != 1 || !strings.Contains(pauses[0].Reason, "field:") {
					t.Errorf("the preview has %+v, %v", pauses, err)
				}
				w.pass()
				w.pass()
				w.wantPauses("player*")
				w.rows(all, "p 0;p 1;p 2")
			}

			w.edit(playersWith("name text", "points int64 score", "level int64", "note text"))
			w.allPasses(w.session())
			w.wantPauses()
			w.rows(all, "p 0;p 1;p 2")

			w.edit(playersWith("name text", "points int64"))
			w.pass()
			w.resume("player")
			w.drain(w.session())
			w.rows(all, "p -;p -;p -")
		}, playersWith("name text", "score int64"))
	}
}

func TestRenamedColumnIsNoticedWithFewKeys(t *testing.T) {
	t.Parallel()
	playersWith := func(c flush.Column) flush.Mapping {
		return flush.Mapping{Keys: "player:{id}", Table: "player", Key: columnsOf("id int64"), Columns: []flush.Column{{Name: "name", Type: flush.Text}, c}}
	}
	points := flush.Column{Name: "points", Type: flush.Int64}
	for name, prepare := range map[string]func(w *world){
		"the keys have expired": func(w *world) { w.do("DEL", "player:1", "player:2", "player:3") },
		"most have the new field": func(w *world) {
			w.do("HSET", "player:1", "points", 7)
			w.do("HSET", "player:2", "points", 7)
		},
		"absent: keep is removed too early": func(w *world) {
			w.edit(playersWith(flush.Column{Name: "points", Type: flush.Int64, Absent: flush.AbsentKeep}))
			w.pass()
			w.wantPauses()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, realRedis(t), playersWith(flush.Column{Name: "score", Type: flush.Int64}))
			w.execAll("CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint)")
			for _, key := range []string{"player:1", "player:2", "player:3"} {
				w.set(key, "name", "p", "score", "7")
			}
			w.pass()
			w.execAll("ALTER TABLE player RENAME COLUMN score TO points")
			prepare(w)
			w.edit(playersWith(points))
			w.pass()
			w.wantPauses("player*")

			withOtherKeys := playersWith(points)
			withOtherKeys.Keys = "p:{id}"
			w.do("HSET", "p:1", "name", "p", "score", 7)
			w.edit(withOtherKeys)
			w.pass()
			w.pass()
			w.wantPauses("player*")
		})
	}
}

func TestDropNeedsOneFoundRow(t *testing.T) {
	t.Parallel()
	m := viewTotals("views:{id}", true, true)
	m.NoRow = flush.NoRowDrop
	count := func(w *world, from, to int) {
		for id := from; id < to; id++ {
			w.do("INCR", fmt.Sprint("views:", id))
		}
	}
	t.Run("many at once", func(t *testing.T) {
		w := newWorld(t, realRedis(t), m).createPosts()
		count(w, 100, 200)
		w.pass()
		w.wantPauses("post")
		w.rows("SELECT count(*) FROM lockkeeper_parked", "100")
	})
	t.Run("one after the other", func(t *testing.T) {
		w := newWorld(t, realRedis(t), m).createPosts()
		s := w.session()
		for id := 100; id < 125; id++ {
			count(w, id, id+1)
			w.passOf(s)
		}
		w.rows("SELECT count(*) FROM lockkeeper_parked", "5")
	})
	t.Run("a row comes late", func(t *testing.T) {
		w := newWorld(t, realRedis(t), m).createPosts()
		count(w, 1000, 1030)
		count(w, 3, 4)
		s := w.session()
		w.await("all others are dropped", func() bool { return w.passOf(s).Keys >= 0 && w.readStatus().Parked == 0 })
		w.wantPauses()
		w.rows(allViews, "100;200;301")
	})
}

// With follow, a mark may be all that the worker ever hears of a key.
func TestMarksOfTakenKeysOutlastAnOutage(t *testing.T) {
	t.Parallel()
	m := viewTotals("views:{id}", true, true)
	m.Scan, m.NoRow = watchdog*100, flush.NoRowDrop
	w := newWorld(t, realRedis(t), m).createPosts()
	s := w.session()
	storetest.Exec(t, w.db, "ALTER TABLE lockkeeper_taken RENAME TO away")
	w.change("views:1", "INCR")
	for range 20 {
		_, _ = s.Pass(t.Context())
	}
	storetest.Exec(t, w.db, "ALTER TABLE away RENAME TO lockkeeper_taken")
	w.change("views:2", "INCR")
	w.await("all marks are gone", func() bool { return w.passOf(s).Keys >= 0 && w.readStatus().Dirty == 0 })
	w.rows(allViews, "101;201;300")
}

// A column takes views.today from a field of that name, or from the JSON in views. Only the latter removes views.
func TestDottedFieldOfAnotherJob(t *testing.T) {
	t.Parallel()
	daily := flush.Mapping{Keys: "post:{id}", Take: true, Table: "daily", Create: true, Key: columnsOf("id int64"), Columns: columnsOf("n int64 views.today")}
	totals := flush.Mapping{Keys: "post:{id}", Follow: true, Table: "totals", Create: true, Key: columnsOf("id int64"), Columns: columnsOf("views text")}
	for _, isJSON := range []bool{false, true} {
		mirror := newWorld(t, realRedis(t), totals)
		taker := mirror.renamed("daily")
		taker.edit(daily)
		mirror.pass()
		s := taker.session()
		if isJSON {
			taker.do("HSET", "post:1", "views", `{"today":3}`)
			taker.passOf(s)
			taker.wantPauses("daily*")
			taker.wantReply(`{"today":3}`, "HGET", "post:1", "views")
			continue
		}
		taker.do("HSET", "post:1", "views", 100, "views.today", 3)
		taker.passOf(s)
		mirror.pass()
		taker.wantPauses()
		mirror.wantPauses()
		mirror.rows("SELECT n, views FROM daily, totals", "3 100")
	}
}

func TestRenamedJobHasASuccessor(t *testing.T) {
	t.Parallel()
	for _, m := range []flush.Mapping{logQueue(), scannedPlayers()} {
		old := newWorld(t, realRedis(t), m)
		old.pass()
		old.renamed("new").pass()
		if got := old.readStatus().Successor; got != "new" {
			t.Errorf("the successor is %q", got)
		}
		old.set("player:1", "points", "1")
		if got := old.readStatus().Successor; got != "" {
			t.Errorf("the application still marks for the old job, and the successor is %q", got)
		}
	}
}
