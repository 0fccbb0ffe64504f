package configguard_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestRenamedJobPausesWhileOldJobHasParkedEntries(t *testing.T) {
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

			env.Exec("INSERT INTO post VALUES (4, 'd', 0, 0)")
			old.RetryEntries()
			old.RunPass()
			env.RunPass()
			env.AssertPauses()
			env.AssertRows(flushtest.SelectViews, "111;200;300;9")
			assert.Len(t, env.ReadStatus().StrandedJobs, 0)
		})
	}
}

// A restored database can bring back the parked entries of a job that was replaced long ago.
func TestRestartOfReplacedJobDoesNotPauseItsSuccessor(t *testing.T) {
	t.Parallel()
	old := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	old.Do("HSET", "views", "post_1", 1, "post_4", 9)
	old.RunPass()
	old.Exec("CREATE TABLE backup AS SELECT * FROM lockkeeper_parked; DELETE FROM lockkeeper_parked")
	old.RunPass()
	successor := old.WithJobName("views")
	successor.RunPass()
	successor.AssertPauses()

	successor.Do("HSET", "views", "post_1", 10, "post_5", 1) // with a parked entry, it can't be replaced in turn
	successor.RunPass()
	old.Exec("UPDATE backup SET id = id + 100; INSERT INTO lockkeeper_parked SELECT * FROM backup")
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
	old.WaitForStatus("the standby is ready", func(s flush.Status) bool {
		return len(s.Members) == 1 && s.Members[0].Ready
	})

	successor := old.WithJobName("views")
	successor.RunPass()
	successor.AssertPauses("post*")

	standby.Stop()
	successor.WaitFor("the successor takes over", func() bool {
		successor.RunPass()
		return len(successor.ReadStatus().Pauses) == 0
	})
}

func TestRenamingJobDoesNotClearHalt(t *testing.T) {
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

func TestSecondJobPausesIfItsKeysOverlap(t *testing.T) {
	t.Parallel()
	fieldOf := func(name string) flush.Mapping {
		m := flushtest.ViewCounts()
		m.Keys, m.Each = "post:{id}", nil
		m.Columns = []flush.Column{{Name: name, Type: flush.Int64, Merge: flush.Add}}
		return m
	}
	views := flushtest.ViewIncrements("views:{id}")
	first := flushtest.NewEnv(t, flushtest.StartRedis(t), views, fieldOf("likes")).CreatePosts()
	first.StartWorker("first", first.Sink, nil)
	first.WaitForStatus("it is active", func(s flush.Status) bool {
		return len(s.Members) == 1 && s.Members[0].Epoch > 0
	})

	for name, tt := range map[string]struct {
		mapping flush.Mapping
		pauses  []string
	}{
		"takes":         {mapping: flushtest.ViewIncrements("views:{id}"), pauses: []string{"post*"}},
		"mirrors":       {mapping: mirroredViews("views:{id*}"), pauses: []string{"post*"}},
		"other-keys":    {mapping: flushtest.ViewIncrements("views:{id}:week")},
		"another-field": {mapping: fieldOf("views")},
	} {
		t.Run(name, func(t *testing.T) {
			second := first.WithJobName(name)
			second.T = t
			second.EditMappings(tt.mapping)

			second.RunPass()

			second.AssertPauses(tt.pauses...)
		})
	}
	first.AssertPauses()
}

func TestSecondJobPausesIfItsHashFieldsOverlap(t *testing.T) {
	t.Parallel()
	const take, mirror = true, false
	now := flush.Now
	whole := func(table string, takes bool, columns ...string) flush.Mapping {
		return flush.Mapping{
			Keys: "post:{id}", Take: takes, Table: table, Create: true,
			Key: flushtest.Columns("id int64"),
			Columns: append(flushtest.Overwritten(columns...), flush.Column{
				Name: "at", Type: flush.Timestamp, Default: &now,
			}),
		}
	}
	each := func(table string, takes bool, name, part string) flush.Mapping {
		return flush.Mapping{
			Keys: "post:{id}", Each: &flush.Each{Name: name}, Take: takes, Missing: flush.Keep, Table: table, Create: true,
			Key:     flushtest.Columns("id int64", part),
			Columns: flushtest.Overwritten("n int64 value"),
		}
	}
	for name, tt := range map[string]struct {
		first, second flush.Mapping
		pauses        []string
	}{
		"both have a clock": {
			first:  whole("a", take, "views int64"),
			second: whole("b", mirror, "title text"),
		},
		"both take, with a clock": {
			first:  whole("a", take, "views int64"),
			second: whole("b", take, "likes int64"),
		},
		"a clock's field is copied": {
			first:  whole("a", take, "views int64"),
			second: whole("b", mirror, "seen timestamp at"),
			pauses: []string{"b*"},
		},
		"a pattern is taken": {
			first:  each("a", take, "views:{day}", "day date"),
			second: whole("b", mirror, "title text"),
		},
		"a type is taken": {
			first:  each("a", take, "{day}", "day date"),
			second: whole("b", mirror, "title text"),
		},
		"a pattern is copied": {
			first:  whole("a", take, "views int64"),
			second: each("b", mirror, "tag_{tag}", "tag text"),
		},
		"a field matches": {
			first:  each("a", take, "views_{kind}", "kind text"),
			second: whole("b", mirror, "views_web int64"),
			pauses: []string{"b*"},
		},
		"patterns overlap": {
			first:  each("a", take, "views:{day}", "day date"),
			second: each("b", mirror, "{name}", "name text"),
			pauses: []string{"b*"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			first := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.first)
			first.RunPass()

			second := first.WithJobName("second")
			second.EditMappings(tt.second)
			second.RunPass()

			second.AssertPauses(tt.pauses...)
		})
	}
}

// A column takes views.today from a field of that name, or from the JSON in views. Only the latter removes views.
func TestDottedFieldConflictsWithOtherJobOnlyAsJSONPath(t *testing.T) {
	t.Parallel()
	daily := flush.Mapping{
		Keys: "post:{id}", Take: true, Table: "daily", Create: true,
		Key:     flushtest.Columns("id int64"),
		Columns: flushtest.Overwritten("n int64 views.today"),
	}
	totals := flush.Mapping{
		Keys: "post:{id}", Follow: true, Table: "totals", Create: true,
		Key:     flushtest.Columns("id int64"),
		Columns: flushtest.Columns("views text"),
	}
	for _, isJSON := range []bool{false, true} {
		t.Run(fmt.Sprint("isJSON=", isJSON), func(t *testing.T) {
			mirror := flushtest.NewEnv(t, flushtest.StartRedis(t), totals)
			taker := mirror.WithJobName("daily")
			taker.EditMappings(daily)
			mirror.RunPass()
			session := taker.NewSession()

			if isJSON {
				taker.Do("HSET", "post:1", "views", `{"today":3}`)
				taker.RunPassWith(session)
				taker.AssertPauses("daily*")
				taker.AssertReply(`{"today":3}`, "HGET", "post:1", "views")
				return
			}

			taker.Do("HSET", "post:1", "views", 100, "views.today", 3)
			taker.RunPassWith(session)
			mirror.RunPass()
			taker.AssertPauses()
			mirror.AssertPauses()
			mirror.AssertRows("SELECT n, views FROM daily, totals", "3 100")
		})
	}
}

func TestSecondJobPausesIfItSharesChangedSet(t *testing.T) {
	t.Parallel()
	first := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ListedUsers()...)
	second := first.WithMappings(flushtest.ListedUsers()[1]).WithJobName("bios")
	first = first.WithMappings(flushtest.ListedUsers()[0])
	first.StartWorker("a", first.Sink, nil)
	first.Do("HSET", "user:1", "name", "Ann")
	first.Do("SADD", "user:dirty", "1")
	first.WaitForRows(flushtest.SelectUsers, "1 Ann")
	first.WaitForStatus("the first job is active", func(s flush.Status) bool {
		return len(s.Members) == 1 && s.Members[0].Epoch > 0
	})

	session := second.NewSession()
	_, _ = session.Pass(t.Context()) // it may find the pause immediately
	_, err := session.Pass(t.Context())

	assert.ErrorContains(t, err, "the members stay in the set")
	second.AssertPauses("bios*")
}

// removeJob deletes the job's own keys from Redis.
func removeJob(env *flushtest.Env) {
	env.T.Helper()
	keys := env.Redis.Keys(env.T.Context(), "*flush:{"+flushtest.JobName+"}:*").Val()
	env.RequireNoError(env.Redis.Del(env.T.Context(), keys...).Err())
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

	removeJob(old)
	env.RunPass()
	env.AssertPauses()
	env.AssertRows(flushtest.SelectViews, "110;200;300")
}

func TestRemovedJobStillProtectsItsRows(t *testing.T) {
	t.Parallel()
	old := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewIncrements("views:{id}")).CreatePosts()
	old.RunPass()
	removeJob(old)

	env := old.WithJobName("next")
	env.EditMappings(mirroredViews("views:{id}"))
	env.Do("INCR", "views:1")
	env.RunPass()

	env.AssertPauses("post*")
	env.AssertRows(flushtest.SelectViews, "100;200;300")
}
