package reconcile_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// markedCarts deletes the rows of removed entries, and relies on the application's marks.
func markedCarts() flush.Mapping {
	carts := flushtest.Carts()
	carts.Follow = false
	return carts
}

// startStalledWorker flushes the dirty keys, and starts a healthy worker that flushes nothing more.
func startStalledWorker(env *flushtest.Env) {
	env.PassUntilIdle(env.NewSession())
	var isStalled atomic.Bool
	env.StartWorker("stalled", env.Sink, func(cfg *flush.Config) {
		cfg.Trace.Began = func(int64) {
			isStalled.Store(true)
			<-env.T.Context().Done()
		}
	})
	env.WaitForStatus("the worker is elected", func(s flush.Status) bool {
		return isStalled.Load() && len(s.Members) == 1
	})
}

func TestLoadKeepsPendingRemovals(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		scan    time.Duration
		changed string
		mark    []any
	}{
		"marked as deleted": {mark: []any{"SADD", flush.KeysOf("", flushtest.JobName).Deleted, "cart:1"}},
		"marked as changed": {mark: []any{"SADD", flush.KeysOf("", flushtest.JobName).Changed, "cart:1"}},
		"in a changed set":  {changed: "dirty", mark: []any{"SADD", "dirty", "1"}},
		"awaiting a scan":   {scan: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			carts := markedCarts()
			carts.Scan = tt.scan
			carts.Changed = tt.changed
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), carts)
			env.SetMarked("cart:1", "hat", "1", "cap", "2")
			env.SetMarked("cart:2", "lost", "3")
			startStalledWorker(env)
			env.Do("DEL", "cart:2")
			env.Do("HDEL", "cart:1", "hat")
			if tt.mark != nil {
				env.Do(tt.mark...)
			}

			want := flush.Loaded{Rows: 3, Same: 1, Kept: 1, Created: 1}
			env.RequireLoad(flush.LoadOptions{DryRun: true}, clearsNoHalt, want)
			env.RequireLoad(flush.LoadOptions{}, clearsNoHalt, want)

			env.AssertReply("[cap]", "HKEYS", "cart:1")
			env.AssertReply("[lost]", "HKEYS", "cart:2")
		})
	}
}

func TestLoadKeepsPendingDeleteOfMirror(t *testing.T) {
	t.Parallel()
	players := flushtest.Players()
	players.Missing = flush.Delete
	env, _ := flushtest.NewEnvWithOnePlayer(t, players)
	startStalledWorker(env)
	env.Do("DEL", "player:1")
	env.Do("SADD", env.Keys().Changed, "player:1")

	env.RequireLoad(flush.LoadOptions{}, clearsNoHalt, flush.Loaded{Rows: 1, Kept: 1})

	env.AssertReply("0", "EXISTS", "player:1")
}

func TestLoadKeepsOnlyRemovalsThatAWorkerWillFlush(t *testing.T) {
	t.Parallel()
	deleting, keeping := markedCarts(), markedCarts()
	keeping.Missing = ""
	for name, tt := range map[string]struct {
		running, loaded flush.Mapping
		pauses          []string
		prefer          flush.Prefer
		want            string
	}{
		"mapping keeps rows":       {running: keeping, loaded: keeping, want: "[hat]"},
		"deletes not yet deployed": {running: keeping, loaded: deleting, want: "[hat]"},
		"mapping paused":           {running: deleting, loaded: deleting, pauses: []string{"cart"}, want: "[hat]"},
		"job paused":               {running: deleting, loaded: deleting, pauses: []string{""}, want: "[hat]"},
		"database preferred":       {running: deleting, loaded: deleting, prefer: flush.PreferDatabase, want: "[hat]"},
		"other mapping paused":     {running: deleting, loaded: deleting, pauses: []string{"player"}, want: "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), tt.running, flushtest.Players())
			env.SetMarked("cart:1", "hat", "1")
			startStalledWorker(env)
			for _, table := range tt.pauses {
				require.NoError(t, env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Table: table, Reason: "migration"}))
			}
			env.DeleteMarked("cart:1")

			env.WithMappings(tt.loaded, flushtest.Players()).Load(flush.LoadOptions{Prefer: tt.prefer})

			env.AssertReply(tt.want, "HKEYS", "cart:1")
		})
	}
}

// Loading the first mapping changes the hash, which must not look like a pending removal to the second.
func TestLoadDoesNotMistakeItsOwnWritesForRemovals(t *testing.T) {
	t.Parallel()
	carts := markedCarts()
	carts.Scan = time.Hour
	carts.Each = &flush.Each{Name: "buy:{sku}"}
	wishes := carts
	wishes.Table = "wish"
	wishes.Missing = ""
	wishes.Each = &flush.Each{Name: "wish:{sku}"}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), wishes, carts)
	env.SetMarked("cart:1", "wish:hat", "1", "buy:hat", "1")
	startStalledWorker(env)
	env.Exec("UPDATE wish SET sku = 'cap'", "UPDATE cart SET sku = 'cap'")

	env.Load(flush.LoadOptions{})

	env.AssertReply("[1 1]", "HMGET", "cart:1", "wish:cap", "buy:cap")
}
