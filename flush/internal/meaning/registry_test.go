package meaning_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestRenamedJob(t *testing.T) {
	t.Parallel()
	for _, isAccepted := range []bool{false, true} {
		t.Run(fmt.Sprint("accepted: ", isAccepted), func(t *testing.T) {
			old := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
			old.Do("HSET", "views", "post_1", 1, "post_4", 9)
			old.RunPass()
			env := old.WithJobName("views")
			env.Do("HSET", "views", "post_1", 10)
			env.RunPass()
			env.AssertPauses("post*")
			env.AssertRows(flushtest.SelectViews, "101;200;300")
			if isAccepted {
				env.Resume("post")
				env.RunPass()
				jobs := env.ReadStatus().StrandedJobs
				assert.SliceEqual(t, jobs, []string{flushtest.JobName})
			}

			storetest.Exec(t, env.DB, "INSERT INTO post VALUES (4, 'd', 0, 0)")
			old.RetryEntries()
			old.RunPass()
			env.RunPass()
			env.AssertPauses()
			env.AssertRows(flushtest.SelectViews, "111;200;300;9")
			jobs := env.ReadStatus().StrandedJobs
			assert.LessOrEqual(t, len(jobs), 0, jobs)
		})
	}
}

// A restored database can bring back the parked entries of a job that was replaced long ago.
func TestRestartOfReplacedJobDoesNotPauseItsSuccessor(t *testing.T) {
	t.Parallel()
	old := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	old.Do("HSET", "views", "post_1", 1, "post_4", 9)
	old.RunPass()
	storetest.Exec(t, old.DB, "CREATE TABLE backup AS SELECT * FROM lockkeeper_parked; DELETE FROM lockkeeper_parked")
	old.RunPass()
	successor := old.WithJobName("views")
	successor.RunPass()
	successor.AssertPauses()

	successor.Do("HSET", "views", "post_1", 10, "post_5", 1) // with a parked entry, it can't be replaced in turn
	successor.RunPass()
	storetest.Exec(t, old.DB, "UPDATE backup SET id = id + 100; INSERT INTO lockkeeper_parked SELECT * FROM backup")
	old.RunPass() // finds the restored entry
	old.RunPass()
	old.AssertDirtyAndParked(0, 1)
	old.AssertPauses("post*")

	successor.Do("HSET", "views", "post_1", 100)
	successor.RunPass()
	successor.AssertPauses()
	successor.AssertRows(flushtest.SelectViews, "211;200;300")
}

// A worker that has just been elected registers its job while its latest report is still a standby's.
func TestJobWithReadyStandbyIsNotReplaced(t *testing.T) {
	t.Parallel()
	old := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	old.RunPass()
	_, err := old.NewLocks(lockkeeper.Config{}).Mutex(flush.LockName(flushtest.JobName)).Acquire(t.Context())
	old.RequireNoError(err)
	standby := old.StartWorker("standby", old.Sink, nil)
	old.WaitForStatus("the standby is ready", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Ready })

	successor := old.WithJobName("views")
	successor.RunPass()
	successor.AssertPauses("post*")

	standby.Stop()
	successor.WaitFor("the successor takes over", func() bool {
		successor.RunPass()
		return len(successor.ReadStatus().Pauses) == 0
	})
}

func TestNewNameEndsNoHalt(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	old := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	old.DoMarked("board", "ZADD", "10", "ann")
	old.RunPass()
	server.Do(t, "SAVE")
	old.DoMarked("board", "ZADD", "100", "ann")
	old.RunPass()
	server.Restart()
	old.RequireHalted(old.NewSession())

	env := old.WithJobName("points")
	env.DoMarked("board", "ZADD", "1", "bob")
	env.RunPass()
	env.AssertPauses("board*")
	env.AssertRows(flushtest.SelectPoints, "ann 100")
	old.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	env.RunPass()
	env.AssertPauses()
}

func TestTwoJobsForTheSameKeys(t *testing.T) {
	t.Parallel()
	fieldOf := func(name string) flush.Mapping {
		m := flushtest.ViewCounts()
		m.Keys, m.Each, m.Columns = "post:{id}", nil, []flush.Column{{Name: name, Type: flush.Int64, Merge: flush.Add}}
		return m
	}
	first := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", true, true), fieldOf("likes")).CreatePosts()
	first.StartWorker("first", first.Sink, nil)
	first.WaitForStatus("it is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	for name, c := range map[string]struct {
		mapping flush.Mapping
		pauses  []string
	}{
		"takes":         {flushtest.ViewTotals("views:{id}", true, true), []string{"post*"}},
		"mirrors":       {flushtest.ViewTotals("views:{id*}", false, false), []string{"post*"}},
		"other-keys":    {flushtest.ViewTotals("views:{id}:week", true, true), nil},
		"another-field": {fieldOf("views"), nil},
	} {
		second := first.WithJobName(name)
		second.EditMappings(c.mapping)
		second.RunPass()
		second.AssertPauses(c.pauses...)
	}
	first.AssertPauses()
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
			first := flushtest.NewEnv(t, flushtest.StartRedis(t), c.first)
			first.RunPass()
			second := first.WithJobName("second")
			second.EditMappings(c.second)
			second.RunPass()
			second.AssertPauses(c.pauses...)
		})
	}
}

// A column takes views.today from a field of that name, or from the JSON in views. Only the latter removes views.
func TestDottedFieldOfAnotherJob(t *testing.T) {
	t.Parallel()
	daily := flush.Mapping{Keys: "post:{id}", Take: true, Table: "daily", Create: true, Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64 views.today")}
	totals := flush.Mapping{Keys: "post:{id}", Follow: true, Table: "totals", Create: true, Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("views text")}
	for _, isJSON := range []bool{false, true} {
		mirror := flushtest.NewEnv(t, flushtest.StartRedis(t), totals)
		taker := mirror.WithJobName("daily")
		taker.EditMappings(daily)
		mirror.RunPass()
		s := taker.NewSession()
		if isJSON {
			taker.Do("HSET", "post:1", "views", `{"today":3}`)
			taker.RunPassWith(s)
			taker.AssertPauses("daily*")
			taker.AssertReply(`{"today":3}`, "HGET", "post:1", "views")
			continue
		}
		taker.Do("HSET", "post:1", "views", 100, "views.today", 3)
		taker.RunPassWith(s)
		mirror.RunPass()
		taker.AssertPauses()
		mirror.AssertPauses()
		mirror.AssertRows("SELECT n, views FROM daily, totals", "3 100")
	}
}

func TestTwoJobsWithOneSetOfChanges(t *testing.T) {
	t.Parallel()
	first := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ListedUsers()...)
	second := first.WithMappings(flushtest.ListedUsers()[1]).WithJobName("bios")
	first = first.WithMappings(flushtest.ListedUsers()[0])
	first.StartWorkerWithShortLockTimeout()
	first.Do("HSET", "user:1", "name", "Ann")
	first.Do("SADD", "user:dirty", "1")
	first.WaitForRows(flushtest.SelectUsers, "1 Ann")
	first.WaitForStatus("the first job is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	s := second.NewSession()
	_, _ = s.Pass(t.Context()) // it may find the pause at once
	_, err := s.Pass(t.Context())
	assert.ErrorContains(t, err, "the members stay in the set")
	second.AssertPauses("bios*")
}

func TestRemovedJobLeavesItsKeysToTheNext(t *testing.T) {
	t.Parallel()
	old := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	old.Do("HSET", "views", "post_1", 1)
	old.RunPass()
	env := flushtest.NewEnv(t, old.Redis, flushtest.ViewCounts()).CreatePosts().WithJobName("next")
	env.Do("HSET", "views", "post_1", 10)
	env.RunPass()
	env.AssertPauses("post*")

	env.RequireNoError(old.Redis.Del(t.Context(), old.Redis.Keys(t.Context(), "*flush:{"+flushtest.JobName+"}:*").Val()...).Err())
	env.RunPass()
	env.AssertPauses()
	env.AssertRows(flushtest.SelectViews, "110;200;300")
}

func TestRemovedJobStillProtectsItsRows(t *testing.T) {
	t.Parallel()
	old := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", true, true)).CreatePosts()
	old.RunPass()
	old.RequireNoError(old.Redis.Del(t.Context(), old.Redis.Keys(t.Context(), "*flush:{"+flushtest.JobName+"}:*").Val()...).Err())
	env := old.WithJobName("next")
	env.EditMappings(flushtest.ViewTotals("views:{id}", false, false))
	env.Do("INCR", "views:1")
	env.RunPass()
	env.AssertPauses("post*")
	env.AssertRows(flushtest.SelectViews, "100;200;300")
}
