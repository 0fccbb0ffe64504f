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

// stageWith returns a migrated stage with other mappings.
func stageWith(t *testing.T, mappings string) *clitest.FlushEnv {
	env := clitest.NewFlushEnv(t, "")
	env.File = clitest.WriteFile(t, "players.yaml", "job: players\ninterval: 10ms\ndatabase: sqlite:"+env.Database+"\nmappings:\n"+mappings)
	return env.Migrate()
}

func startActiveWorker(t *testing.T, env *clitest.FlushEnv) {
	clitest.Start(t, nil, env.Args("run")...)
	redistest.WaitFor(t, "the worker has scanned", func() bool { return strings.Contains(env.Flush("status").Stdout, "FINISHED") })
}

// TestDrainAfterARefusedScan: rows that a scan would not delete are changes that wait, with and without a worker.
func TestDrainAfterARefusedScan(t *testing.T) {
	t.Parallel()
	env := stageWith(t, `  - {keys: "n:{id}", source: string, scan: {every: 1h, deletes: 10%}, table: n, create: true, key: {id: int64}, columns: {v: text}}`)
	for i := range 4 {
		env.Server.Do(t, "SET", fmt.Sprint("n:", i), "v")
	}
	const refusal = "3 of 4 keys for table n disappeared between scans, so no rows were deleted; restore the keys, " +
		"or if they were deleted on purpose and flush verify lists only obsolete rows, delete those: " +
		"lockkeeper flush verify --repair --deletes 100% --table n -f "
	startActiveWorker(t, env)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	env.Server.Do(t, "DEL", "n:1", "n:2", "n:3")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", refusal)
	env.Flush("verify", "--repair", "--deletes", "100%", "--table", "n")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")

	alone := stageWith(t, `  - {keys: "n:{id}", source: string, scan: {every: 1h, deletes: 10%}, table: n, create: true, key: {id: int64}, columns: {v: text}}`)
	alone.Server.Do(t, "MSET", "n:0", "v", "n:1", "v", "n:2", "v", "n:3", "v")
	alone.Flush("drain").Assert(t, cli.ExitFailed, "", "no worker is active") // its scan has recorded the keys
	alone.Server.Do(t, "DEL", "n:1", "n:2", "n:3")
	alone.Flush("drain").Assert(t, cli.ExitFailed, "", refusal)
}

// TestNamesWithColons: a part with a * takes colons, but takes no name from a later mapping that fits it directly.
func TestNamesWithColons(t *testing.T) {
	t.Parallel()
	const rest = `create: true, key: {who: text, day: text}, columns: {n: int64}}` + "\n"
	env := stageWith(t, `  - {keys: "hits:{who*}:{day}", source: string, take: true, table: hits, `+rest+
		`  - {keys: "hits:eu:{who}:{day}", source: string, take: true, table: eu, `+rest+
		`  - {keys: "hits:a:b:c", source: string, take: true, table: fixed, create: true, key: {id: {type: int64, field: value}}}`+"\n"+
		`  - {keys: taken, each: {name: "{who*}:{day}"}, take: true, table: taken, `+rest+
		`  - {keys: taken, each: {name: "eu:{who}:{day}"}, take: true, table: taken_eu, `+rest+
		`  - {keys: kept, each: {name: "{who*}:{day}"}, table: kept, `+rest+
		`  - {keys: kept, each: {name: "eu:{who}:{day}"}, table: kept_eu, `+rest)
	for _, name := range []string{"::1:mon", "2001:db8::1:mon", "eu:ann:mon"} {
		env.Server.Do(t, "SET", "hits:"+name, "1")
		env.Server.Do(t, "HSET", "taken", name, "1")
		env.Server.Do(t, "HSET", "kept", name, "1")
	}
	startActiveWorker(t, env)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	const stretched = "2001:db8::1 mon,::1 mon"
	for table, want := range map[string]string{"hits": stretched, "taken": stretched, "kept": stretched, "eu": "ann mon", "taken_eu": "ann mon", "kept_eu": "ann mon"} {
		var got string
		err := env.App.DB.QueryRow("SELECT group_concat(who || ' ' || day) FROM (SELECT * FROM " + table + " ORDER BY who)").Scan(&got)
		assert.NoError(t, err, table)
		assert.Equal(t, got, want, table)
	}
}

// TestUnmatchedKeys: plan and status note keys that begin like a pattern and fit no mapping, and no check fails.
func TestUnmatchedKeys(t *testing.T) {
	t.Parallel()
	const rest = `source: string, create: true, key: {id: int64}, columns: {n: int64}}` + "\n"
	env := stageWith(t, `  - {keys: "lo{id}:n", take: true, table: lo, `+rest+`  - {keys: "user:{id}", table: users, `+rest)
	env.Server.Do(t, "MSET", "lo1:n", "1", "lo1:m", "1", "lo2", "1", "user:7:sessions", "1", "other", "1")
	const note = "2 keys have the same prefix as mapping lo but match no mapping, for example lo1:m\n"
	startActiveWorker(t, env)
	env.Flush("plan").Assert(t, cli.ExitOK, note, "")
	env.Flush("plan").Assert(t, cli.ExitOK, "1 key has the same prefix as mapping users but matches no mapping: user:7:sessions\n", "")
	env.Flush("plan", "--json").Assert(t, cli.ExitOK, `"unmatched_example": "lo1:m"`, "")
	env.Flush("status").Assert(t, cli.ExitOK, note, "")
	env.Flush("status", "--json").Assert(t, cli.ExitOK, `"unmatched": 2`, "")
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "OK", "")

	env.Server.Do(t, "DEL", "lo1:m", "lo2")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	out := env.Flush("status").Stdout
	assert.NotContains(t, out, "no mapping", "a requested scan has not counted again")
}

// TestAdviceToFollow: no machine searches 20,000 keys in a ninth of five intervals of 1 ms.
func TestAdviceToFollow(t *testing.T) {
	t.Parallel()
	const rest = `source: string, take: true, create: true, key: {id: int64}, columns: {n: {type: int64, merge: add}}}` + "\n"
	env := clitest.NewFlushEnv(t, "")
	env.File = clitest.WriteFile(t, "players.yaml", "job: players\ninterval: 1ms\nttl: 1h\ndatabase: sqlite:"+env.Database+"\nmappings:\n"+
		`  - {keys: "views:{id}", table: views, `+rest+`  - {keys: "likes:{id}", table: likes, scan: {every: 1h}, `+rest)
	env.Migrate()
	env.Server.Do(t, "EVAL", "for i = 1, 20000 do redis.call('SET', 'other:' .. i, 1) end", "0")
	runs(env)
	// Don't drain. A requested scan waits for the worker, and a long wait replaces the sleep that the advice is about.
	until(env, "both mappings are scanned, and one gets advice", func(j *jobStatus) bool { return len(j.Scans()) == 2 && len(j.Advice()) > 0 })
	env.Flush("status").Assert(t, cli.ExitOK, "advice  views: rows are late", "")
	env.Flush("status", "--json").Assert(t, cli.ExitOK, `add follow: true to the mapping with the keys \"views:{id}\"`, "")
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "OK", "")
	assert.NotContains(t, env.Flush("status").Stdout, "advice  likes", "a mapping with scan gets advice")
}
