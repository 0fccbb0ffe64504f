package flush_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// useConfigFile makes the job's processes act as the lockkeeper command does.
func useConfigFile(env *flushtest.Env) {
	env.Config.FileCommand = func(subcommand string) string { return "lockkeeper flush " + subcommand }
}

// runUntilViews runs a worker until all articles have the given views.
func runUntilViews(env *flushtest.Env, views string) {
	env.T.Helper()
	worker := env.StartWorker("a", env.Sink, nil)
	defer worker.Stop()
	env.WaitFor("the worker is active", worker.IsActive.Load)
	env.WaitForRows("SELECT min(views) FROM article", views)
	env.WaitForStatus("all marks are flushed", flushtest.IsFlushed)
}

func TestDiagnoseWarnsIfEditRemovesChangeDetection(t *testing.T) {
	t.Parallel()
	marked := withEdit(copyToArticles("views int64"), func(m *flush.Mapping) { m.Follow = false })
	scanned := withEdit(marked, func(m *flush.Mapping) { m.Scan = time.Hour })
	mark := "SADD " + flush.KeysOf("", flushtest.JobName).Changed + " a:1"

	for _, tt := range []struct {
		name        string
		isGoProgram bool
		once        string
		restart     []flush.Mapping // runs before the edit
		want        string
	}{
		{name: "never marked", want: "unmarked:article"},
		{name: "never marked, and restarted", restart: []flush.Mapping{scanned}, want: "unmarked:article"},
		{name: "marked", once: mark},
		{name: "marked before a restart", once: mark, restart: []flush.Mapping{scanned}},
		{name: "marked under another name", once: mark, restart: []flush.Mapping{scanned, addToArticles("l:{id}", "likes")}},
		{name: "a Go program may scan by itself", isGoProgram: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), scanned)
			if !tt.isGoProgram {
				useConfigFile(env)
			}
			createArticles(env)
			sendForEachID(env, "HSET a:# views 1001")
			sendCommands(env, tt.once)
			runUntilViews(env, "1001")
			if tt.restart != nil {
				env.EditMappings(tt.restart...)
				runUntilViews(env, "1001")
			}

			assert.Equal(t, listWarnings(diagnoseJob(env.WithMappings(scanned))), "", "without the edit")
			assert.Equal(t, listWarnings(diagnoseJob(env.WithMappings(marked))), tt.want)
		})
	}
}

func TestDiagnoseWarnsIfEditRemovesChangedSet(t *testing.T) {
	t.Parallel()
	marked := withEdit(copyToArticles("views int64"), func(m *flush.Mapping) { m.Follow = false })
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), withEdit(marked, func(m *flush.Mapping) { m.Changed = "dirty" }))
	useConfigFile(env)
	createArticles(env)
	sendForEachID(env, "HSET a:# views 1001; SADD dirty #")
	runUntilViews(env, "1001")

	assert.Equal(t, listWarnings(diagnoseJob(env.WithMappings(marked))), "unmarked:article")
}

// Releases up to 0.14 flush marks without recording them, and so does a Go program, which stands in for one here.
func TestStandbyDoesNotConcludeThatMarksAreMissing(t *testing.T) {
	t.Parallel()
	marked := withEdit(copyToArticles("views int64"), func(m *flush.Mapping) { m.Follow = false })
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), withEdit(marked, func(m *flush.Mapping) { m.Scan = time.Hour }))
	createArticles(env)
	sendForEachID(env, "HSET a:# views 1001; SADD "+flush.KeysOf("", flushtest.JobName).Changed+" a:#")
	env.StartWorker("old", env.Sink, nil)
	env.WaitForRows("SELECT min(views) FROM article", "1001")
	env.WaitForStatus("all marks are flushed", flushtest.IsFlushed)

	useConfigFile(env)
	standby := env.StartWorker("new", env.Sink, nil)
	env.WaitFor("the standby waits for the lock", func() bool {
		queue, err := standby.Locks.Queue(t.Context(), flush.LockName(flushtest.JobName), 1)
		return err == nil && len(queue.Waiters) > 0
	})

	assert.Equal(t, listWarnings(diagnoseJob(env.WithMappings(marked))), "")
}

func TestWorkerReportsRemovedChangeDetectionUntilFirstMark(t *testing.T) {
	t.Parallel()
	followed := copyToArticles("views int64")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), followed)
	useConfigFile(env)
	createArticles(env)
	sendForEachID(env, "HSET a:# views 1001")
	runUntilViews(env, "1001")
	env.EditMappings(withEdit(followed, func(m *flush.Mapping) { m.Follow = false }))
	listsUnmarked := func(want ...string) func(flush.Status) bool {
		return func(s flush.Status) bool { return len(s.Members) == 1 && slices.Equal(s.Members[0].Unmarked, want) }
	}

	env.StartWorker("edited", env.Sink, nil)
	env.WaitForStatus("the mapping is reported", listsUnmarked("article"))

	env.SetMarked("a:1", "views", "1002")
	env.WaitForStatus("the mark ends the report", listsUnmarked())
	assert.Equal(t, listWarnings(diagnoseJob(env)), "")
}

func TestSharedChangedSetIsJudgedForEachMapping(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name         string
		members      string
		isResynced   bool
		wantWarnings string
		wantOmitted  bool
	}{
		{name: "IDs", members: "#"},
		{name: "both key names", members: "user:# user:#:bio"},
		{name: "one key name", members: "user:#", wantWarnings: "changed_set:bios", wantOmitted: true},
		{name: "idle mapping", members: "user:#", isResynced: true, wantOmitted: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ListedUsers()...)
			engine := env.NewEngine(env.Conn, nil)
			sendForEachID(env, "HSET user:# name Ann; SET user:#:bio b")
			if tt.isResynced {
				sendForEachID(env, "SADD "+env.Keys().Changed+" user:#:bio")
				env.RunPass()
			}
			sendForEachID(env, "SADD user:dirty "+tt.members)
			assert.Equal(t, listWarnings(diagnoseJob(env)), tt.wantWarnings, "while the set has members")

			worker := env.StartWorker("a", env.Sink, nil)
			env.WaitFor("the worker is active", worker.IsActive.Load)
			env.WaitForStatus("the worker has reported", func(s flush.Status) bool { return len(s.Members) > 0 })
			env.RequireNoError(engine.AwaitScans(t.Context()))
			env.WaitForStatus("all marks are flushed", flushtest.IsFlushed)

			assert.Equal(t, listWarnings(diagnoseJob(env)), tt.wantWarnings, "after the set was consumed")
			assert.Equal(t, slices.Contains(env.ReadStatus().NeverMatched, "bios"), tt.wantOmitted)

			env.Do("SADD", "user:dirty", "user:1:bio")
			env.RequireNoError(engine.AwaitScans(t.Context()))

			assert.Equal(t, listWarnings(diagnoseJob(env)), "", "after the mapping's first change")
			assert.NotContains(t, fmt.Sprint(env.ReadStatus().NeverMatched), "bios")
		})
	}
}
