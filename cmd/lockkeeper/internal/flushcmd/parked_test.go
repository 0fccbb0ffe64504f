package flushcmd

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// parkedJSON is what flush parked ls --json prints.
type parkedJSON struct {
	Total  int
	Parked []struct {
		Name, Key, Table, Column, Reason, Code, Entry, Version string
		Attempts                                               int
	}
}

func listParked(env *clitest.FlushEnv, more ...string) parkedJSON {
	env.T.Helper()
	result := env.Flush("parked ls", append(more, "--json")...)
	result.Assert(env.T, cli.ExitOK, "", "")
	var list parkedJSON
	require.NoError(env.T, json.Unmarshal([]byte(result.Stdout), &list))
	return list
}

func TestParkedKeysCanBeListedRetriedAndDropped(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "max_parked: 100%\ninterval: 10ms\n").Migrate()
	env.Flush("parked ls").Assert(t, cli.ExitOK, "no parked keys\n", "")
	list := listParked(env)
	assert.Equal(t, list.Total, 0)
	assert.True(t, list.Parked != nil, "the JSON must have an empty list, not null")

	startActiveWorker(env)
	const odd = "player:a b\n\x1b[31m\xff\"'"
	for _, key := range []string{"player:1", odd, "nobody's" + strings.Repeat("-", 90)} {
		writeMarked(env, key, "HSET", "points", "more than anybody has")
	}
	writeMarked(env, "tags:x", "SADD", "a")
	env.Flush("drain").Assert(t, cli.ExitOK, "4 keys are parked", "")

	result := env.Flush("parked ls")
	result.Assert(t, cli.ExitOK, "NAME ", "")
	for _, want := range []string{
		"player:1 ",
		` field "points": "more than anybody has" is not a 64-bit integer: correct it, or use the type text` + "\n",
		`"player:a b\n\x1b[31m\xff\"'" `,
		"  player  id ",
		"nobody's---",
		"---...---",
		"no mapping matches this key\n",
		"\n--json shows long names in full\n",
	} {
		assert.Contains(t, result.Stdout, want)
	}
	assert.NotContains(t, result.Stdout, "\x1b", "escape sequences must not reach the terminal")
	assert.Equal(t, strings.Count(result.Stdout, "\n"), 6, "a header, four keys and a footer", result.Stdout)

	env.Flush("parked ls", "--limit", "1").Assert(t, cli.ExitOK, "and 3 more; --limit 0 lists all\n", "")
	list = listParked(env, "--limit", "2")
	assert.Equal(t, list.Total, 4)
	assert.Len(t, list.Parked, 2)

	list = listParked(env, "--table", "tag")
	require.Equal(t, list.Total, 1)
	assert.Equal(t, list.Parked[0].Name, "tags:x")
	assert.Equal(t, list.Parked[0].Column, "id")
	assert.Equal(t, list.Parked[0].Attempts, 1)

	// A name is accepted both raw and as it is displayed.
	shown := ""
	for _, p := range listParked(env).Parked {
		if strings.HasPrefix(p.Key, "player:a") {
			shown = p.Name
		}
	}
	details := "name      " + shown + "\nkey       " + shown + "\nentry     -\ntable     player\ncolumn    id\nreason    "
	for _, name := range []string{odd, shown, strings.Trim(shown, `"`)} {
		env.Flush("parked show", name).Assert(t, cli.ExitOK, details, "")
	}
	env.Flush("parked show", "player:1", "player:2").Assert(t, cli.ExitFailed, "",
		"lockkeeper: player:2 is not parked, and may have been flushed already; see lockkeeper flush parked ls -f ")
	env.Flush("parked show", "player:1", "--json").
		Assert(t, cli.ExitOK, `"reason": "field \"points\": \"more than anybody has\" is not a 64-bit integer`, "")

	env.Flush("parked retry", "player:1").
		Assert(t, cli.ExitOK, "1 key queued for retry; it stays parked until it is flushed\n", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "4 keys are parked", "")

	// Fix the value without marking the key, so that only the retry can flush it.
	require.NoError(t, env.Redis.HSet(clitest.Context(t), "player:1", "points", "3").Err())
	env.Flush("parked retry", "--table", "player").
		Assert(t, cli.ExitOK, "2 keys queued for retry; each stays parked until it is flushed\n", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "3 keys are parked", "")
	awaitTotals(env.App, 1, 3)
	env.Flush("parked retry", "--all").Assert(t, cli.ExitOK, "3 keys queued for retry", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "3 keys are parked", "")

	env.Flush("parked drop", shown).Assert(t, cli.ExitUsage, "", "Drop 1 parked key from players?")
	env.Flush("parked drop", shown, "--yes").Assert(t, cli.ExitOK, "1 key dropped\n", "")
	env.Flush("parked drop", "--table", "player", "--yes").Assert(t, cli.ExitOK, "0 keys dropped\n", "")
	env.Flush("parked drop", "--all", "--yes").Assert(t, cli.ExitOK, "2 keys dropped\n", "")
	env.Flush("parked ls").Assert(t, cli.ExitOK, "no parked keys\n", "")
	awaitTotals(env.App, 1, 3)
}

func TestRetryWarnsOfOverwrites(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings(`
  - {keys: orders, source: list, each: {value: json, oldest: left}, take: true, table: orders, create: true,
     key: {id: int64}, columns: {step: {type: int64, merge: replace}}}`)
	env.Exec("INSERT INTO orders (id, step) VALUES (1, 0)")
	env.Exec(`CREATE TRIGGER reject BEFORE UPDATE ON orders WHEN new.step = 1
		BEGIN SELECT RAISE(ABORT, 'rejected'); END`)
	startRegisteredWorker(env)
	for _, entry := range []string{`{"id":1,"step":1}`, `{"id":1,"step":2}`} {
		env.Server.Do(t, "RPUSH", "orders", entry)
		env.Flush("drain").Assert(t, cli.ExitOK, "1 entry is parked", "")
	}

	const warning, retried = "may overwrite newer values", "1 entry queued for retry"
	env.Flush("parked ls").Assert(t, cli.ExitOK, warning, "")
	env.Flush("parked show", "orders").Assert(t, cli.ExitOK, warning, "")
	env.Flush("parked retry", "--all").Assert(t, cli.ExitOK, retried, warning)

	terminal := clitest.NewTerminal(t, env.Server)
	retry := "${run% run} flush parked retry --all -f " + env.File
	for _, unattended := range []string{" --yes", " 2>&1 | cat"} {
		terminal.Type(retry + unattended + "\n")
		terminal.WaitForOutput(retried)
	}
	env.Flush("drain").Assert(t, cli.ExitOK, "1 entry is parked", "")

	env.Exec("DROP TRIGGER reject")
	for _, tt := range []struct{ answer, output, step string }{
		{answer: "n", output: "nothing was changed", step: "2"},
		{answer: "y", output: retried, step: "1"},
	} {
		terminal.Type(retry + "\n")
		terminal.WaitForOutput("Retry anyway? [y/N]")
		terminal.Type(tt.answer + "\n")
		terminal.WaitForOutput(tt.output)
		env.Flush("drain").Assert(t, cli.ExitOK, "", "")
		assertQuery(env, "SELECT step FROM orders", tt.step)
	}
}

func TestParkedCommandsPaginate(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "max_parked: 100%\ninterval: 10ms\n").Migrate()
	startActiveWorker(env)
	const n = 1234 // more than one request handles
	for i := range n {
		writeMarked(env, fmt.Sprintf("player:%d", i), "HSET", "points", "x")
	}
	env.Flush("drain").Assert(t, cli.ExitOK, fmt.Sprintf("%d keys are parked", n), "")

	list := listParked(env, "--limit", "0")
	assert.Equal(t, list.Total, n)
	require.Len(t, list.Parked, n)
	assert.Equal(t, list.Parked[0].Key, "player:0")

	env.Flush("parked retry", "--all").Assert(t, cli.ExitOK, fmt.Sprintf("%d keys queued for retry", n), "")
	env.Flush("drain").Assert(t, cli.ExitOK, "", "")
	env.Flush("parked drop", "--all", "--yes").Assert(t, cli.ExitOK, fmt.Sprintf("%d keys dropped\n", n), "")
}

func TestQuotedNamesRoundTrip(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"player:7": "player:7",
		"":         `""`,
		"a b":      `"a b"`,
		"a\nb":     `"a\nb"`,
		`a"b`:      `"a\"b"`,
		`a\b`:      `"a\\b"`,
		"\xff":     `"\xff"`,
		"ключ":     "ключ",
		"\u202e":   `"\u202e"`,
	} {
		got := text.QuoteName(name)
		assert.Equal(t, got, want, name)
		if plain, quoted := unquoted(got); quoted {
			assert.Equal(t, plain, name)
		}
	}
}
