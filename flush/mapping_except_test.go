package flush_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func withExcept(m flush.Mapping, exceptions ...string) flush.Mapping {
	m.Except = exceptions
	return m
}

// playersAt is flushtest.Players with another key pattern.
func playersAt(keys string) flush.Mapping {
	m := flushtest.Players()
	m.Keys = keys
	return m
}

func TestCheckRejectsExceptionsThatCannotApply(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, keys, except, want string }{
		{name: "empty", keys: "p:{id}", except: "", want: "it needs a name"},
		{name: "syntax", keys: "p:{id}", except: "p:{x", want: "unmatched {"},
		{name: "glob", keys: "p:{id}", except: "p:tmp*", want: "replace the wildcard"},
		{name: "only the ID", keys: "p:{id}", except: "total", want: `starting with "p:"`},
		{name: "unescaped hash tag", keys: "{{p}}:{id}", except: "{p}:total", want: `starting with "{{p}}:"`},
		{name: "every key", keys: "p:{id}", except: "p:{x*}", want: "matches all of the mapping's keys"},
		{name: "fixed key", keys: "p", except: "total", want: "is a single key"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := withExcept(playersAt(tt.keys), tt.except)

			assert.ErrorContains(t, m.Check(), tt.want)
		})
	}
}

func TestCheckMappingsConsidersExceptions(t *testing.T) {
	t.Parallel()
	players := withExcept(flushtest.Players(), "player:total")
	carts := withExcept(flushtest.Carts(), "cart:a", "cart:b")
	gifts := carts
	gifts.Each = &flush.Each{Name: "gift:{sku}"}

	for _, tt := range []struct {
		name           string
		earlier, later flush.Mapping
		want           string
	}{
		{name: "excepted key", earlier: players, later: playersAt("player:total")},
		{name: "other key", earlier: players, later: playersAt("player:sum"), want: "unreachable"},
		{name: "same pattern", earlier: players, later: playersAt("player:{id}"), want: "to map excepted keys"},
		{name: "shared keys, other order", earlier: gifts, later: withExcept(carts, "cart:b", "cart:a")},
		{name: "shared keys, other list", earlier: gifts, later: withExcept(carts, "cart:a"), want: "the same except"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.later.Table = "later"

			err := flush.CheckMappings([]flush.Mapping{tt.earlier, tt.later})

			if tt.want == "" {
				assert.NoError(t, err)
				return
			}
			assert.ErrorContains(t, err, tt.want)
		})
	}
}

func TestExceptedKeysAreLeftAlone(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	onCluster := make(map[string]func(*testing.T, *flushtest.Cluster))
	for name, test := range map[string]func(*testing.T, redis.UniversalClient){
		"scan":        testExceptWithScan,
		"follow":      testExceptWithFollow,
		"marks":       testExceptWithMarks,
		"changed set": testExceptWithChangedSet,
		"take":        testExceptWithTake,
		"plan":        testExceptWithPlan,
		"repair":      testExceptWithRepair,
		"load":        testExceptWithLoad,
		"unpark":      testExceptUnparks,
	} {
		t.Run(name, func(t *testing.T) { test(t, flushtest.StartRedis(t)) })
		onCluster[name+" on Cluster"] = func(t *testing.T, c *flushtest.Cluster) { test(t, c.Client) }
	}
	flushtest.RunOnCluster(t, onCluster)
}

const selectPlayerNames = "SELECT name FROM player ORDER BY id"

// exceptFlushedPlayers flushes Ann, Bob and Cy, and then excepts the keys of Bob (2) and Cy (3).
func exceptFlushedPlayers(t *testing.T, rdb redis.UniversalClient, m flush.Mapping) *flushtest.Env {
	t.Helper()
	env := flushtest.NewEnv(t, rdb, m)
	env.Do("HSET", "player:1", "name", "Ann")
	env.Do("HSET", "player:2", "name", "Bob")
	env.Do("HSET", "player:3", "name", "Cy")
	env.ScanAndPass(env.NewSession())
	env.EditMappings(withExcept(m, "player:2", "player:3", "player:tmp{x*}"))
	return env
}

// editFlushedPlayers renames Ann and Bob, deletes Cy, and adds a key with an invalid ID.
func editFlushedPlayers(env *flushtest.Env) {
	env.Do("HSET", "player:tmp1", "name", "Temp")
	env.Do("DEL", "player:3")
	env.Do("HSET", "player:2", "name", "Bobby")
	env.Do("HSET", "player:1", "name", "Anna")
}

func testExceptWithScan(t *testing.T, rdb redis.UniversalClient) {
	env := exceptFlushedPlayers(t, rdb, flushtest.ScannedPlayers())
	editFlushedPlayers(env)

	env.ScanAndPass(env.NewSession())

	env.AssertRows(selectPlayerNames, "Anna;Bob;Cy")
	env.AssertDirtyAndParked(0, 0)

	env.EditMappings(withExcept(flushtest.ScannedPlayers(), "player:3", "player:tmp{x*}"))
	env.ScanAndPass(env.NewSession())

	env.AssertRows(selectPlayerNames, "Anna;Bobby;Cy")
}

func testExceptWithFollow(t *testing.T, rdb redis.UniversalClient) {
	env := exceptFlushedPlayers(t, rdb, flushtest.FollowedPlayers(func(m *flush.Mapping) { m.Missing = flush.Delete }))
	env.Do("HSET", "player:1", "name", "Annie")
	env.StartWorker("a", env.Sink, nil)
	env.WaitForRows(selectPlayerNames, "Annie;Bob;Cy")
	env.WaitForScans()

	editFlushedPlayers(env)
	env.WaitForScans()
	env.WaitForStatus("the changes are flushed", flushtest.IsFlushed)

	env.AssertRows(selectPlayerNames, "Anna;Bob;Cy")
	env.AssertDirtyAndParked(0, 0)
}

func testExceptWithMarks(t *testing.T, rdb redis.UniversalClient) {
	env := flushtest.NewEnv(t, rdb, flushtest.TaggedPlayers())
	env.SetMarked(flushtest.TaggedPrefix+"2", "name", "Bob")
	env.RunPass()
	env.EditMappings(withExcept(flushtest.TaggedPlayers(), "player:{{players}}:2", "player:{{players}}:total"))
	env.SetMarked(flushtest.TaggedPrefix+"1", "name", "Ann")
	env.DeleteMarked(flushtest.TaggedPrefix + "2")
	env.SetMarked(flushtest.TaggedPrefix+"total", "name", "All")

	plan, err := env.NewEngine(env.Conn, nil).Plan(t.Context(), env.Sink, flush.PlanOptions{})
	require.NoError(t, err)
	stats := env.RunPass()

	assert.Equal(t, plan.Unmapped, 0)
	assert.Equal(t, plan.Tables[0].Delete, 0)
	assert.Equal(t, stats.Missing, 0)
	env.AssertRows(selectPlayerNames, "Ann;Bob")
	env.AssertDirtyAndParked(0, 0)
}

func testExceptWithChangedSet(t *testing.T, rdb redis.UniversalClient) {
	mappings := flushtest.ListedUsers()
	env := flushtest.NewEnv(t, rdb, withExcept(mappings[0], "user:all"), mappings[1])
	env.Do("HSET", "user:1", "name", "Ann")
	env.Do("HSET", "user:all", "name", "All")
	env.Do("SET", "user:all:bio", "everyone")
	env.Do("SADD", "user:dirty", "1", "all", "user:all")

	env.ScanAndPass(env.NewSession())

	env.AssertRows(flushtest.SelectUsers, "1 Ann")
	env.AssertRows("SELECT bio FROM bios", "everyone")
	env.AssertReply("0", "SCARD", "user:dirty")
	env.AssertDirtyAndParked(0, 0)
}

func testExceptWithTake(t *testing.T, rdb redis.UniversalClient) {
	views := withExcept(flushtest.ViewIncrements("views:{id}"), "views:2", "views:total")
	total := flush.Mapping{
		Keys: "views:{name*}", Except: []string{"views:2"}, Source: flush.Strings, Scan: time.Hour,
		Table: "total", Create: true, Key: flushtest.Columns("name text"), Columns: flushtest.Columns("n int64"),
	}
	env := flushtest.NewEnv(t, rdb, views, total).CreatePosts()
	for _, key := range []string{"views:1", "views:2", "views:total"} {
		env.Do("SET", key, 5)
		env.Do("SADD", env.Keys().Changed, key)
	}

	env.ScanAndPass(env.NewSession())

	env.AssertRows(flushtest.SelectViews, "105;200;300")
	env.AssertRows("SELECT name, n FROM total", "total 5")
	env.AssertReply("5", "GET", "views:2")
	env.AssertReply("5", "GET", "views:total")
	env.AssertDirtyAndParked(0, 0)
}

func testExceptWithPlan(t *testing.T, rdb redis.UniversalClient) {
	env := flushtest.NewEnv(t, rdb, flushtest.Carts())
	env.Do("HSET", "cart:1", "a", 1, "b", 1)
	env.Do("HSET", "cart:2", "a", 1)
	env.ScanAndPass(env.NewSession())
	env.EditMappings(withExcept(flushtest.Carts(), "cart:2", "cart:tmp{x*}"))
	env.Do("HDEL", "cart:1", "b")
	env.Do("DEL", "cart:2")
	for _, key := range []string{"cart:tmp1", "cart:tmp:1", "cart:1:typo"} {
		env.Do("HSET", key, "a", 1)
	}

	plan := env.FirstPlan()
	env.ScanAndPass(env.NewSession())

	assert.Equal(t, plan.Delete, 1, "only cart:1 loses a row")
	assert.Equal(t, plan.Park, 0)
	assert.Equal(t, plan.Unmatched, 1, "only cart:1:typo is unmatched")
	env.AssertRows(flushtest.SelectCarts, "1 a 1;2 a 1")
}

func testExceptWithRepair(t *testing.T, rdb redis.UniversalClient) {
	env := exceptFlushedPlayers(t, rdb, flushtest.ScannedPlayers())
	session := env.NewSession()
	editFlushedPlayers(env)
	env.Do("DEL", "player:1")

	limited := env.Verify(flush.VerifyOptions{Repair: true, Deletes: 0.5})["player"]
	verified := env.Verify(flush.VerifyOptions{Repair: true, Deletes: 1})["player"]
	env.PassUntilIdle(session)

	assert.True(t, limited.TooMany, "excepted rows must not raise the limit on deletes")
	assert.Equal(t, verified.Keys, 0)
	assert.Equal(t, verified.Orphans, 1)
	env.AssertRows(selectPlayerNames, "Bob;Cy")
}

func testExceptWithLoad(t *testing.T, rdb redis.UniversalClient) {
	env := exceptFlushedPlayers(t, rdb, flushtest.ScannedPlayers())
	editFlushedPlayers(env)
	env.Do("DEL", "player:1")

	loaded := env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}).Tables[0]

	assert.Equal(t, loaded.Skipped, 2)
	env.AssertReply("Ann", "HGET", "player:1", "name")
	env.AssertReply("Bobby", "HGET", "player:2", "name")
	env.AssertReply("0", "EXISTS", "player:3")
}

func testExceptUnparks(t *testing.T, rdb redis.UniversalClient) {
	players, carts := flushtest.ScannedPlayers(), flushtest.Carts()
	env := flushtest.NewEnv(t, rdb, players, carts)
	env.Do("HSET", "player:total", "name", "All")
	env.Do("HSET", "player:typo", "name", "Ann")
	env.Do("HSET", "cart:total", "a", 1)
	env.Do("HSET", "cart:2", "a", "many")
	env.ScanAndPass(env.NewSession())
	env.AssertDirtyAndParked(0, 4)
	env.AssertParked("player:total", "under except")
	env.AssertParked("cart:total", "under except")

	env.EditMappings(withExcept(players, "player:total"), withExcept(carts, "cart:total", "cart:2"))
	env.ScanAndPass(env.NewSession())

	env.AssertDirtyAndParked(0, 1)
	env.AssertParked("player:typo", "part {id}")
	env.AssertPauses()
	env.AssertLosses()
}

func TestExceptKeepsConsumedEntries(t *testing.T) {
	t.Parallel()
	views := flushtest.ViewIncrements("views:{id}")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), views).CreatePosts()
	env.Do("SET", "views:4", 5) // has no row yet
	env.ScanAndPass(env.NewSession())
	env.Exec("INSERT INTO post VALUES (4, 'd', 400, 0)")

	env.EditMappings(withExcept(views, "views:4"))
	session := env.NewSession()
	env.RetryEntries()
	env.ScanAndPass(session)

	env.AssertRows(flushtest.SelectViews, "100;200;300;400")
	env.AssertDirtyAndParked(0, 1)

	env.EditMappings(views)
	env.ScanAndPass(env.NewSession())

	env.AssertRows(flushtest.SelectViews, "100;200;300;405")
}

func TestExceptedRowNeedNotFitMappedType(t *testing.T) {
	t.Parallel()
	days := flush.Mapping{
		Keys: "pv:{day}", Except: []string{"pv:total"}, Source: flush.Strings, Scan: time.Hour,
		Table: "pv", Key: flushtest.Columns("day date"), Columns: flushtest.Columns("n int64"),
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE pv (day VARCHAR(10) PRIMARY KEY, n BIGINT)",
			"INSERT INTO pv VALUES ('2026-01-02', 1), ('total', 2), ('typo', 3)")

		loaded := env.Load(flush.LoadOptions{}).Tables[0]
		verified := env.Verify(flush.VerifyOptions{})["pv"]

		assert.Equal(t, loaded.Created, 1)
		assert.Equal(t, loaded.Unloadable, 1, "only the typo")
		assert.Equal(t, verified.Orphans, 1, "only the typo")
	}, days)
}

func TestExceptedRowsDoNotHideMassDelete(t *testing.T) {
	t.Parallel()
	keeping := flushtest.Carts()
	keeping.Missing = flush.Keep
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), keeping)
	env.Do("HSET", "cart:1", "a", 1, "b", 1, "c", 1)
	env.Do("HSET", "cart:2", "a", 1, "b", 1, "c", 1)
	env.ScanAndPass(env.NewSession())
	env.Do("HDEL", "cart:1", "a", "b")

	env.EditMappings(withExcept(flushtest.Carts(), "cart:2"))
	env.RunPass()

	env.AssertContains(env.ReadStatus().Pauses, "would delete 2 of the 3 rows")
}

// The config-change check compares patterns by an example key, whose placeholders are all 1.
func TestExceptingID1DoesNotHideUnsafeEdit(t *testing.T) {
	t.Parallel()
	const takes, adds = false, false
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", takes, adds)).CreatePosts()
	env.Do("SET", "views:2", 200)
	env.ScanAndPass(env.NewSession())

	env.EditMappings(withExcept(flushtest.ViewIncrements("views:{id*}"), "views:1"))
	env.RunPass()

	assert.Len(t, env.ReadStatus().Pauses, 1)
}

func TestAddingExceptionKeepsMappingProven(t *testing.T) {
	t.Parallel()
	const keys = 30 // enough to prove a mapping, or to pause an unproven one
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	for id := range keys {
		env.SetMarked(fmt.Sprint("player:", id), "points", "1")
	}
	env.PassUntilIdle(env.NewSession())

	env.EditMappings(withExcept(flushtest.Players(), "player:total"))
	for id := range keys {
		env.SetMarked(fmt.Sprint("player:", id), "points", "many")
	}
	env.RunPass()

	assert.Len(t, env.ReadStatus().Pauses, 0)
	env.AssertDirtyAndParked(0, keys)
}
