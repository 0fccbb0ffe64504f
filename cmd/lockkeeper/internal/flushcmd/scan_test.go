package flushcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// newEnvWithMappings returns a migrated environment whose job has the given mappings.
func newEnvWithMappings(t *testing.T, mappings string) *clitest.FlushEnv {
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, "interval: 10ms\nmappings:\n"+mappings)
	return env.Migrate()
}

func startWorkerAndAwaitScan(t *testing.T, env *clitest.FlushEnv) {
	clitest.Start(t, nil, env.Args("run")...)
	redistest.WaitFor(t, "the worker has scanned", func() bool {
		return strings.Contains(env.Flush("status").Stdout, "FINISHED")
	})
}

// Rows that a scan refused to delete count as pending changes, with or without a worker.
func TestDrainFailsIfScanRefusedDeletes(t *testing.T) {
	t.Parallel()
	const mapping = `  - {keys: "n:{id}", source: string, scan: {every: 1h, deletes: 10%}, table: n, create: true,
     key: {id: int64}, columns: {v: text}}`
	env := newEnvWithMappings(t, mapping)
	env.Server.Do(t, "MSET", "n:0", "v", "n:1", "v", "n:2", "v", "n:3", "v")
	const refusal = "3 of 4 keys for table n disappeared between scans, so no rows were deleted; restore the keys, " +
		"or if they were deleted on purpose, review the rows without a key; adding --repair --deletes 100% " +
		"permanently deletes all of them, including rows that never had a key: lockkeeper flush verify --table n -f "
	startWorkerAndAwaitScan(t, env)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")

	env.Server.Do(t, "DEL", "n:1", "n:2", "n:3")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", refusal)

	env.Flush("verify", "--repair", "--deletes", "100%", "--table", "n")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")

	noWorker := newEnvWithMappings(t, mapping)
	noWorker.Server.Do(t, "MSET", "n:0", "v", "n:1", "v", "n:2", "v", "n:3", "v")
	noWorker.Flush("drain").Assert(t, cli.ExitFailed, "", "no worker is active") // its scan has recorded the keys
	noWorker.Server.Do(t, "DEL", "n:1", "n:2", "n:3")
	noWorker.Flush("drain").Assert(t, cli.ExitFailed, "", refusal)
}

// A placeholder with a * matches colons, but yields to a later mapping that matches the name without them.
func TestWildcardPlaceholderMatchesColons(t *testing.T) {
	t.Parallel()
	const rest = `create: true, key: {who: text, day: text}, columns: {n: {type: int64, merge: replace}}}` + "\n"
	env := newEnvWithMappings(t, `  - {keys: "hits:{who*}:{day}", source: string, take: true, table: hits, `+rest+
		`  - {keys: "hits:eu:{who}:{day}", source: string, take: true, table: eu, `+rest+
		`  - {keys: "hits:a:b:c", source: string, take: true, table: fixed, create: true, `+
		"key: {id: {type: int64, field: value}}}\n"+
		`  - {keys: taken, each: {name: "{who*}:{day}"}, take: true, table: taken, `+rest+
		`  - {keys: taken, each: {name: "eu:{who}:{day}"}, take: true, table: taken_eu, `+rest+
		`  - {keys: kept, each: {name: "{who*}:{day}"}, missing: keep, table: kept, `+rest+
		`  - {keys: kept, each: {name: "eu:{who}:{day}"}, missing: keep, table: kept_eu, `+rest)
	for _, name := range []string{"::1:mon", "2001:db8::1:mon", "eu:ann:mon"} {
		env.Server.Do(t, "SET", "hits:"+name, "1")
		env.Server.Do(t, "HSET", "taken", name, "1")
		env.Server.Do(t, "HSET", "kept", name, "1")
	}

	startWorkerAndAwaitScan(t, env)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")

	for wildcard, exact := range map[string]string{"hits": "eu", "taken": "taken_eu", "kept": "kept_eu"} {
		const query = "SELECT who || ' ' || day FROM %s ORDER BY who"
		assertQuery(env, fmt.Sprintf(query, wildcard), "2001:db8::1 mon,::1 mon")
		assertQuery(env, fmt.Sprintf(query, exact), "ann mon")
	}
}

// Keys that share a pattern's prefix but match no mapping get a note, and don't fail the health check.
func TestPlanAndStatusNoteUnmatchedKeys(t *testing.T) {
	t.Parallel()
	const rest = `source: string, create: true, key: {id: int64}, columns: {n: {type: int64, merge: replace}}}` + "\n"
	env := newEnvWithMappings(t, `  - {keys: "lo{id}:n", take: true, table: lo, `+rest+
		`  - {keys: "user:{id}", table: users, `+rest)
	env.Server.Do(t, "MSET", "lo1:n", "1", "lo1:m", "1", "lo2", "1", "user:7:sessions", "1", "other", "1")
	const note = "2 keys have the same prefix as mapping lo but match no mapping, for example lo1:m\n"
	startWorkerAndAwaitScan(t, env)

	env.Flush("plan").Assert(t, cli.ExitOK, note, "")
	env.Flush("plan").Assert(t, cli.ExitOK,
		"1 key has the same prefix as mapping users but matches no mapping: user:7:sessions\n", "")
	env.Flush("plan", "--json").Assert(t, cli.ExitOK, `"unmatched_example": "lo1:m"`, "")
	env.Flush("status").Assert(t, cli.ExitOK, note, "")
	env.Flush("status", "--json").Assert(t, cli.ExitOK, `"unmatched": 2`, "")
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "OK", "")

	env.Server.Do(t, "DEL", "lo1:m", "lo2")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assert.NotContains(t, env.Flush("status").Stdout, "no mapping", "a requested scan must count the keys again")
}

// The advice appears once a scan takes a ninth of five intervals. At 1 ms, no host scans 20,000 keys that fast.
func TestStatusSuggestsFollowIfScansAreSlow(t *testing.T) {
	t.Parallel()
	const rest = "source: string, take: true, create: true, key: {id: int64}, columns: {n: {type: int64, merge: add}}}\n"
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, "interval: 1ms\nttl: 1h\nmappings:\n"+
		`  - {keys: "views:{id}", table: views, `+rest+
		`  - {keys: "likes:{id}", table: likes, scan: {every: 1h}, `+rest)
	env.Migrate()
	env.Server.Do(t, "EVAL", "for i = 1, 20000 do redis.call('SET', 'other:' .. i, 1) end", "0")

	startWorker(env)
	// Don't drain. A requested scan waits for the worker, and a long wait replaces the sleep that the advice is about.
	awaitStatus(env, "both mappings are scanned, and one gets advice", func(s *jobStatus) bool {
		return len(s.Scans()) == 2 && len(s.Advice()) > 0
	})

	env.Flush("status").Assert(t, cli.ExitOK, "advice  views: rows are late", "")
	env.Flush("status", "--json").
		Assert(t, cli.ExitOK, `add follow: true to the mapping with the keys \"views:{id}\"`, "")
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "OK", "")
	assert.NotContains(t, env.Flush("status").Stdout, "advice  likes", "a mapping with scan needs no advice")
}

func TestIdleChangedSetDoesNotSuggestAWrongPattern(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, "mappings:\n  - {keys: 'a:{id}', changed: dirty, table: a, create: true, key: {id: int64}, columns: {n: int64}}\n")
	env.Server.Do(t, "HSET", "a:1", "n", "1")
	startActiveWorker(env.Migrate())
	awaitFirstScan(env)

	for command, wantCode := range map[string]int{"status": cli.ExitOK, "status --check --strict": cli.ExitFailed} {
		result := env.Flush(command)

		result.Assert(t, wantCode, `has found no changes in the set "dirty" yet`, "")
		assert.NotContains(t, result.Stdout, "Redis keys", command)
	}
}
