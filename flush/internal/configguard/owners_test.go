package configguard_test

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A site is a deployment with its own prefix and database. The tests run its passes and send its heartbeats themselves.
type site struct{ *flushtest.Env }

func viewsOf(keys string, except ...string) flush.Mapping {
	m := flushtest.ViewIncrements(keys)
	m.Except = except
	return m
}

func newSite(t *testing.T, rdb redis.UniversalClient, prefix string, m flush.Mapping) site {
	env := flushtest.NewEnv(t, rdb, m).CreatePosts()
	env.Config.Prefix = prefix
	return site{env}
}

// newProduction returns a site under the default prefix that has consumed one view.
func newProduction(t *testing.T) site {
	s := newSite(t, flushtest.StartRedis(t), lockkeeper.DefaultPrefix, viewsOf("views:{id}"))
	s.Do("INCR", "views:1")
	s.RunPass()
	return s
}

func (s site) newStaging() site { return newSite(s.T, s.Redis, "staging:", viewsOf("views:{id}")) }

func (s site) keys() flush.Keys { return flush.KeysOf(s.Config.Prefix, s.Config.Job) }

// sendHeartbeat does what a worker does every few seconds. It may be called from any goroutine.
func (s site) sendHeartbeat() {
	ctx := context.Background()
	now := s.Redis.Time(ctx).Val().UnixMicro()
	s.Redis.HSet(ctx, s.keys().Members, "worker", fmt.Sprintf(`%d {"ready":true}`, now))
	s.Redis.HSet(ctx, ledger.PrefixesKey, s.Config.Prefix, fmt.Sprintf("%d %q", now, s.Config.Prefix))
}

// whileRunning calls f while the site sends heartbeats, and then removes them as a graceful shutdown does.
func (s site) whileRunning(f func()) {
	ctx, cancel := context.WithCancel(s.T.Context())
	var heartbeats sync.WaitGroup
	s.sendHeartbeat()
	heartbeats.Go(func() {
		for backoff.Sleep(ctx, 20*time.Millisecond, nil) == nil {
			s.sendHeartbeat()
		}
	})
	defer func() {
		cancel()
		heartbeats.Wait()
		s.Do("DEL", s.keys().Members, ledger.PrefixesKey)
	}()
	f()
}

// assertConsumes checks that a new worker consumes a view.
func (s site) assertConsumes() {
	s.T.Helper()
	s.Do("INCR", "views:1")
	s.RunPass()
	s.AssertPauses()
	s.AssertReply("0", "EXISTS", "views:1")
}

// assertYieldsTo checks that a new worker leaves a view to the owner.
func (s site) assertYieldsTo(owner site) {
	s.T.Helper()
	s.Do("INCR", "views:1")
	s.RunPass()
	pauses := s.ReadStatus().Pauses
	require.Len(s.T, pauses, 1)
	assert.Equal(s.T, pauses[0].Owner, flush.Owner{Job: owner.Config.Job, Prefix: owner.Config.Prefix})
	s.AssertReply("1", "EXISTS", "views:1")
}

// assertOwns checks both sides of a conflict while the other one is running.
func (s site) assertOwns(other site) {
	s.T.Helper()
	other.whileRunning(s.assertConsumes)
	s.whileRunning(func() { other.assertYieldsTo(s) })
}

func (s site) forget() {
	s.T.Helper()
	locks := s.NewLocks(lockkeeper.Config{Prefix: s.Config.Prefix})
	s.RequireNoError(s.NewEngine(s.Conn, nil).Forget(s.T.Context(), locks))
}

// downgrade leaves what release 0.16 would have stored.
func (s site) downgrade() {
	s.Do("HDEL", s.keys().Control, "first-uses")
	s.Exec("DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush-keys:%'")
}

func TestKeysBelongToFirstConsumerUntilItIsForgotten(t *testing.T) {
	t.Parallel()
	production := newProduction(t)
	staging := production.newStaging()

	production.whileRunning(func() { staging.assertYieldsTo(production) })
	staging.assertYieldsTo(production) // during its deploy
	production.RunPass()
	production.AssertRows("SELECT views FROM post WHERE id = 1", "103")
	staging.AssertRows("SELECT views FROM post WHERE id = 1", "100")

	production.forget()
	staging.assertConsumes()
	staging.assertOwns(production) // the forgotten job doesn't get the keys back
}

func TestOwnerKeepsItsKeys(t *testing.T) {
	testcost.Long(t, "the restarts of an owner")
	t.Parallel()
	for name, change := range map[string]func(production, staging site){
		"restart": func(site, site) {},
		"new prefix": func(production, _ site) {
			production.forget()
			production.Config.Prefix = "shop:"
			production.AcceptEmpty()
		},
		"new job name": func(production, _ site) {
			production.forget()
			production.Config.Job = "renamed"
		},
		"wider pattern": func(production, _ site) { production.EditMappings(viewsOf("views:{id*}")) },
		"emptied Redis": func(production, staging site) {
			production.Do("FLUSHALL")
			staging.assertConsumes()
		},
	} {
		t.Run(name, func(t *testing.T) {
			production := newProduction(t)
			staging := production.newStaging()
			staging.assertConsumes() // while production is stopped

			change(production, staging)

			production.assertOwns(staging)
		})
	}
}

func TestOwnerKeepsItsKeysWhileItsEditIsPaused(t *testing.T) {
	t.Parallel()
	production := newProduction(t)
	production.EditMappings(flushtest.ViewTotals("views:{id}", false /* takes */, false /* adds */))
	production.RunPass()
	production.AssertPauses("post*")
	staging := production.newStaging()

	production.whileRunning(func() { staging.assertYieldsTo(production) })
}

func TestEveryDatabaseRemembersItsKeys(t *testing.T) {
	testcost.Long(t, "ownership on every database")
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		production := site{env.CreatePosts()}
		production.assertConsumes()
		staging := production.newStaging()
		staging.assertConsumes()

		production.Config.Prefix = "shop:"
		production.Config.Job = "renamed"

		staging.whileRunning(production.assertConsumes)
	}, viewsOf("views:{id}"))
}

func TestOlderDeploymentGainsNoKeys(t *testing.T) {
	testcost.Long(t, "the edits of two deployments")
	t.Parallel()
	for name, tt := range map[string]struct {
		before flush.Mapping
		ownKey string
	}{
		"other pattern":     {before: viewsOf("test:{id}"), ownKey: "test:1"},
		"removed exception": {before: viewsOf("views:{id}", "views:1{x*}"), ownKey: "views:2"},
		"nothing consumed":  {before: viewsOf("views:{id}"), ownKey: "unrelated"},
	} {
		t.Run(name, func(t *testing.T) {
			staging := newSite(t, flushtest.StartRedis(t), "staging:", tt.before)
			staging.Do("INCR", tt.ownKey)
			staging.RunPass()
			production := newSite(t, staging.Redis, "shop:", viewsOf("views:1{id}"))
			production.Do("INCR", "views:11")
			production.RunPass()

			staging.EditMappings(viewsOf("views:{id}"))

			production.whileRunning(func() { staging.assertYieldsTo(production) })
			staging.whileRunning(func() { production.RunPass() })
			production.AssertPauses()
		})
	}
}

func TestCopyOfOwnersDatabaseOwnsNothing(t *testing.T) {
	t.Parallel()
	production := newProduction(t)
	staging := production.newStaging()
	staging.DB.SetMaxOpenConns(1) // ATTACH applies to one connection
	staging.Exec("ATTACH '"+production.File+"' AS original", "DELETE FROM lockkeeper_fence",
		"INSERT INTO lockkeeper_fence SELECT * FROM original.lockkeeper_fence", "DETACH original")
	staging.AcceptEmpty()

	production.whileRunning(func() { staging.assertYieldsTo(production) })
	staging.whileRunning(production.assertConsumes)
}

func TestJobsThatTakeNothingFromEachOtherBothRun(t *testing.T) {
	t.Parallel()
	copying := flushtest.ViewTotals("views:{id}", false /* takes */, false /* adds */)
	for name, first := range map[string]flush.Mapping{
		"other keys":    viewsOf("likes:{id}"),
		"excepted keys": viewsOf("v{id*}", "views:{id}"),
		"only copies":   copying,
	} {
		t.Run(name, func(t *testing.T) {
			older := newSite(t, flushtest.StartRedis(t), "older:", first)
			older.RunPass()

			older.whileRunning(older.newStaging().assertConsumes)
		})
	}

	t.Run("same database", func(t *testing.T) {
		production := newProduction(t)
		second := site{production.WithJobName("second")}
		second.Config.Prefix = "second:"

		production.whileRunning(second.assertConsumes)
	})
}

func TestIdleJobHoldsItsKeysOnlyWhileItRuns(t *testing.T) {
	t.Parallel()
	idle := newSite(t, flushtest.StartRedis(t), "idle:", viewsOf("views:{id}"))
	idle.RunPass()
	younger := idle.newStaging()

	idle.whileRunning(func() { younger.assertYieldsTo(idle) })
	younger.assertConsumes()
	younger.assertOwns(idle)
}

// A registryCounter counts the reads of the tenants' registries.
type registryCounter struct {
	flushtest.NoDeadlineConn
	reads atomic.Int64
}

func (c *registryCounter) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	reply, err := c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
	isRegistry := len(keys) > 0 && strings.Contains(keys[0], "tenant") && strings.HasSuffix(keys[0], ":lk-registry")
	if isRegistry && err == nil { // on Redis 6, the form with a shebang fails first
		c.reads.Add(1)
	}
	return reply, err
}

// review makes a running session review its mappings, as it does every few seconds, while the others are running.
func (s site) review(session *flush.Session, others []site) {
	for _, other := range others {
		other.sendHeartbeat()
	}
	s.Do("HINCRBY", s.keys().Control, "scan", 1) // a scan request includes a review
	s.RunPassWith(session)
}

// newTenants returns registered jobs that each have their own prefix and keys.
func newTenants(t *testing.T, rdb redis.UniversalClient, count int) (tenants []site) {
	for i := range count {
		tenant := newSite(t, rdb, fmt.Sprintf("tenant%d:", i), viewsOf(fmt.Sprintf("t%d:{id}", i)))
		tenant.RunPass()
		tenants = append(tenants, tenant)
	}
	return tenants
}

func TestReviewRereadsOneUnrelatedPrefix(t *testing.T) {
	t.Parallel()
	const tenants, reviews = 4, 6
	production := newProduction(t)
	others := newTenants(t, production.Redis, tenants)
	conn := &registryCounter{NoDeadlineConn: production.Conn}
	session := production.Begin(production.NewEngine(conn, nil))
	production.review(session, others)
	conn.reads.Store(0)

	for range reviews {
		production.review(session, others)
	}

	assert.Equal(t, conn.reads.Load(), reviews)
}

func TestOwnerIsFoundAmongUnrelatedPrefixes(t *testing.T) {
	t.Parallel()
	const tenants = 3
	for name, tt := range map[string]struct {
		prefix  string
		reviews int
	}{
		"its prefix was announced, but empty": {prefix: "shop:", reviews: 1},
		"it moves into a tenant's prefix":     {prefix: "tenant1:", reviews: tenants},
	} {
		t.Run(name, func(t *testing.T) {
			staging := newSite(t, flushtest.StartRedis(t), "staging:", viewsOf("views:{id}"))
			production := newSite(t, staging.Redis, tt.prefix, viewsOf("views:{id}"))
			production.Config.Job = "production"
			others := append(newTenants(t, staging.Redis, tenants), production)
			session := staging.NewSession()
			staging.review(session, others)

			production.assertConsumes()
			production.whileRunning(func() {
				for range tt.reviews {
					staging.review(session, others)
				}
			})

			staging.AssertPauses("post*")
		})
	}
}

func TestDirtySetHasAnOwner(t *testing.T) {
	t.Parallel()
	production := site{flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ListedUsers()[0])}
	staging := site{flushtest.NewEnv(t, production.Redis, flushtest.ListedUsers()[0])}
	staging.Config.Prefix = "staging:"
	production.RunPass()

	production.Do("HSET", "user:1", "name", "ann")
	production.Do("SADD", "user:dirty", "1")

	production.whileRunning(func() {
		_, err := staging.NewSession().Pass(t.Context())
		staging.AssertContains(err, "the members stay in the set")
	})

	staging.AssertPauses("users*")
	staging.AssertReply("1", "SCARD", "user:dirty")
}

// Releases up to 0.16 didn't record who consumed keys first.
func TestOwnershipOfUndatedRecords(t *testing.T) {
	testcost.Long(t, "the upgrades")
	t.Parallel()
	// newPair returns a paused staging, and a stopped production that has left an undated record.
	newPair := func(t *testing.T) (production, staging site) {
		production = newProduction(t)
		staging = production.newStaging()
		production.whileRunning(func() { staging.assertYieldsTo(production) })
		production.downgrade()
		return production, staging
	}

	t.Run("the pause lasts through the owner's upgrade", func(t *testing.T) {
		production, staging := newPair(t)

		staging.assertYieldsTo(production)
		production.assertOwns(staging)
	})

	t.Run("forgetting the owner ends the pause", func(t *testing.T) {
		production, staging := newPair(t)

		production.forget()

		staging.assertConsumes()
	})

	t.Run("a new deployment yields to an upgraded owner", func(t *testing.T) {
		production := newProduction(t)
		production.downgrade()

		production.assertOwns(production.newStaging())
	})

	t.Run("the owner is remembered across a rollback", func(t *testing.T) {
		production, staging := newPair(t)
		production.RunPass()

		// Release 0.16 has ended the pause, and consumed.
		staging.Do("HDEL", staging.keys().Control, "pause:post")
		staging.Do("HSET", staging.keys().Control, "fits:post", production.Do("HGET", production.keys().Control, "fits:post"))

		production.whileRunning(func() { staging.assertYieldsTo(production) })
	})

	t.Run("an undated job may have exceptions", func(t *testing.T) {
		tenant := newSite(t, flushtest.StartRedis(t), lockkeeper.DefaultPrefix, viewsOf("v{id*}", "views:{id}"))
		tenant.RunPass()
		tenant.downgrade()

		tenant.whileRunning(tenant.newStaging().assertConsumes)
	})

	t.Run("neither is paused if both are undated", func(t *testing.T) {
		production := newProduction(t)
		staging := production.newStaging()
		staging.assertConsumes()
		production.downgrade()
		staging.downgrade()

		production.whileRunning(staging.assertConsumes)
		staging.whileRunning(production.assertConsumes)
		production.whileRunning(func() {
			staging.StartWorker("staging", staging.Sink, nil).WaitForLog("each job gets only some of the changes")
		})
	})
}

func TestOwnerWithSamePrefixKeepsItsKeysAfterRedisIsEmptied(t *testing.T) {
	t.Parallel()
	production := newProduction(t)
	staging := newSite(t, production.Redis, lockkeeper.DefaultPrefix, viewsOf("views:{id}"))
	staging.Config.Job = "staging"
	production.Do("FLUSHALL")
	staging.assertConsumes()

	production.assertConsumes()

	staging.RunPass()
	staging.AssertPauses("post*")
}

func TestResumeLetsBothJobsConsume(t *testing.T) {
	t.Parallel()
	production := newProduction(t)
	staging := production.newStaging()

	production.whileRunning(func() {
		staging.assertYieldsTo(production)
		staging.Resume("post")
		staging.assertConsumes()
		staging.assertConsumes()
	})
}

func TestKilledOwnerPausesNobody(t *testing.T) {
	testcost.Long(t, "waits for a heartbeat that never comes")
	t.Parallel()
	production := newProduction(t)
	staging := production.newStaging()

	production.sendHeartbeat()

	staging.assertConsumes()
}

func TestWorkersFindEachOtherAndOutlastAnEmptiedRedis(t *testing.T) {
	testcost.Long(t, "waits for heartbeats and routine checks")
	t.Parallel()
	production := newSite(t, flushtest.StartRedis(t), "shop:", viewsOf("views:{id}"))
	staging := newSite(t, production.Redis, lockkeeper.DefaultPrefix, viewsOf("views:{id}"))
	staging.Config.Job = "staging" // the lock clients of both have the default prefix
	owner := production.StartWorker("production", production.Sink, nil)
	production.Do("INCR", "views:1")
	production.WaitForRows("SELECT views FROM post WHERE id = 1", "101")
	other := staging.StartWorker("staging", staging.Sink, nil)
	other.WaitForLog("term began")
	staging.AssertPauses("post*")

	owner.Stop()
	production.Do("FLUSHALL")
	production.Do("INCR", "views:1")
	other.WaitForLog("has emptied Redis")
	staging.WaitForStatus("the pause is back", func(s flush.Status) bool { return len(s.Pauses) == 1 })
	production.Fence.Store(math.MaxInt64 / 2) // above the tokens of its worker
	production.RunPass()

	production.WaitForRows("SELECT views FROM post WHERE id = 1", "102")
	staging.AssertPauses("post*")
}
