package worker_test

import (
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// droppedViews consumes the counters v:{id}, and drops those whose post is missing.
func droppedViews() flush.Mapping {
	m := flushtest.ViewIncrements("v:{id}")
	m.NoRow = flush.NoRowDrop
	return m
}

// newDroppingSession returns a session in which droppedViews has found a row. Before that, a transaction without any
// existing post parks its entries, and the size of a transaction depends on the machine's load.
func newDroppingSession(env *flushtest.Env) *flush.Session {
	env.T.Helper()
	session := env.NewSession()
	env.Do("INCR", "v:1")
	env.ScanAndPass(session)
	return session
}

// sendForPosts sends a command for each of the posts 1 to 60, with # replaced by the ID.
func sendForPosts(env *flushtest.Env, command string) {
	env.DoMany(60, func(i int) (args []any) {
		for arg := range strings.FieldsSeq(command) {
			args = append(args, strings.ReplaceAll(arg, "#", strconv.Itoa(i+1)))
		}
		return args
	})
}

// flushAndAge flushes everything, and makes the drops look as if that was a while ago.
func flushAndAge(env *flushtest.Env, session *flush.Session) {
	env.T.Helper()
	env.ScanAndPass(session)
	stepper := newStepper(env, session)
	// No number of passes is enough, because a slow search for parents delays the next search.
	env.WaitFor("the backlog is empty", func() bool {
		stepper.retryAll(passesToParkOrphan)
		status := env.ReadStatus()
		return status.Dirty+status.Waiting+status.Busy == 0
	})
	stepper.session.AgeDrops()
}

// listMissingRows returns the mappings that would be reported now, as in "post: 57 missing, 3 found".
func listMissingRows(env *flushtest.Env, session *flush.Session) string {
	var all []string
	for _, m := range newStepper(env, session).session.ReviewDrops(time.Now()) {
		all = append(all, fmt.Sprintf("%s: %d missing, %d found", m.Mapping, m.Missing, m.Found))
	}
	return strings.Join(all, "; ")
}

func TestOnlyChangingValuesCountAsMissingRows(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	copied := flush.Mapping{Keys: "p:{id}", Scan: time.Hour, Table: "post", Write: flush.Update, NoRow: flush.NoRowDrop,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("views int64")}
	now := flush.Now
	timed := copied
	timed.Columns = append(flushtest.Columns("views int64"), flush.Column{Name: "title", Type: "timestamp(ns)", Default: &now})
	fields := copied
	fields.Keys, fields.Each = "views", &flush.Each{Name: "{id}"}
	fields.Columns = []flush.Column{{Name: "views", Field: "value", Type: flush.Int64}}
	const reported = "post: 57 missing, 3 found"

	for _, tt := range []struct {
		name        string
		mapping     flush.Mapping
		first, then string
		resyncs     bool
		want        string
	}{
		{name: "consumed twice", mapping: droppedViews(), first: "INCR v:#", then: "INCR v:#", want: reported},
		{name: "single visits", mapping: droppedViews(), first: "INCR v:#", then: "INCR v:10#"},
		{name: "one deleted post", mapping: droppedViews(), first: "MSET v:1 1 v:404 1", then: "INCR v:404"},
		{name: "parked instead", mapping: flushtest.ViewIncrements("v:{id}"), first: "INCR v:#", then: "INCR v:#"},
		{name: "copied keys change", mapping: copied, first: "HSET p:# views 1000", then: "HINCRBY p:# views 1", want: reported},
		{name: "resync of leftovers", mapping: copied, first: "HSET p:# views 1000", resyncs: true},
		{name: "resync with the current time", mapping: timed, first: "HSET p:# views 1000", resyncs: true},
		{name: "copied fields change", mapping: fields, first: "HSET views # 1000", then: "HINCRBY views # 1", want: reported},
		{name: "leftover fields", mapping: fields, first: "HSET views # 1000", then: "HINCRBY views 1 1", resyncs: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.mapping).CreatePosts()
			session := newDroppingSession(env)
			sendForPosts(env, tt.first)
			flushAndAge(env, session)
			require.Equal(t, listMissingRows(env, session), "", "after one drop for each row")

			if tt.then != "" {
				sendForPosts(env, tt.then)
			}
			if tt.resyncs {
				env.Resync()
			}
			flushAndAge(env, session)

			assert.Equal(t, listMissingRows(env, session), tt.want)
		})
	}
}

func TestMissingParentsCountAsMissingRows(t *testing.T) {
	testcost.Long(t, "the tests that wait for missing parents")
	t.Parallel()
	const eventOfEachPost = `RPUSH events {"post":#,"n":1}`
	flushtest.ForDatabases(t, []string{"SQLite", "PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.CreateChildren("event (post bigint, n bigint")
		session := env.NewSession()
		send := func(command string) {
			sendForPosts(env, command)
			flushAndAge(env, session)
		}

		send(`RPUSH events {"post":1,"n":#} {"post":404,"n":#}`)
		send(`RPUSH events {"post":404,"n":#}`)
		assert.Equal(t, listMissingRows(env, session), "", "one deleted post")

		send(eventOfEachPost)
		send(eventOfEachPost)
		assert.Equal(t, listMissingRows(env, session), "event: 59 missing, 2 found")
	}, lateEvents())
}

func TestShortLivedParentsAreNotMissingRows(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), lateEvents())
	env.CreateChildren("event (post bigint, n bigint")
	for id := 3; id <= 60; id++ {
		env.Exec(fmt.Sprintf("INSERT INTO post VALUES (%d)", id))
	}
	session := env.NewSession()

	for range 3 {
		sendForPosts(env, `RPUSH events {"post":#,"n":1} {"post":1,"n":2}`)
		flushAndAge(env, session)
		env.Exec("DELETE FROM event WHERE post > 1", "DELETE FROM post WHERE id > 1")
	}
	env.Do("RPUSH", "events", `{"post":1,"n":3}`)
	flushAndAge(env, session)

	assert.Equal(t, listMissingRows(env, session), "")
}

func TestMissingRowsAreLoggedOncePerIncident(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), droppedViews()).CreatePosts()
	var log strings.Builder
	env.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
	session := newDroppingSession(env)
	for range 2 {
		sendForPosts(env, "INCR v:#")
		flushAndAge(env, session)
	}

	assert.NotEqual(t, listMissingRows(env, session), "")
	assert.NotEqual(t, listMissingRows(env, session), "")
	later := newStepper(env, session).session.ReviewDrops(time.Now().Add(16 * time.Minute))

	assert.Len(t, later, 0)
	assert.Equal(t, strings.Count(log.String(), "drops nearly everything"), 1, log.String())
}

func TestWorkerReportsMissingRowsUntilTheyExist(t *testing.T) {
	testcost.Long(t, "waits for drops that are ten seconds apart")
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), droppedViews()).CreatePosts()
	env.Do("INCR", "v:1") // see newDroppingSession
	env.StartWorker("a", env.Sink, nil)
	env.WaitForRows("SELECT views FROM post WHERE id = 1", "101")
	viewUntil := func(what string, mappings int) {
		env.WaitForStatus(what, func(s flush.Status) bool {
			sendForPosts(env, "INCR v:#")
			return len(s.Members) == 1 && len(s.Members[0].RowsMissing) == mappings
		})
	}

	viewUntil("the rows are reported", 1)
	want := flush.MissingRows{Mapping: "post", Missing: 57, Found: 3, Window: 15 * time.Minute}
	assert.SliceEqual(t, env.ReadStatus().Members[0].RowsMissing, []flush.MissingRows{want})
	env.AssertPauses()
	assert.Equal(t, env.ReadStatus().Parked, 0)

	env.Exec("INSERT INTO post VALUES (4, 'd', 0, 0)")
	viewUntil("the report ends", 0)
}
