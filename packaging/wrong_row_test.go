package packaging_test

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

var (
	numberedStep  = regexp.MustCompile(`(?m)^\d\. .*`)
	inlineCommand = regexp.MustCompile("`(lockkeeper [^`]+)`")
)

// TestWrongRowRecipe gives each step of the troubleshooting procedure a cause to find, while the application writes.
func TestWrongRowRecipe(t *testing.T) {
	skipUnless(t)
	buildBinary(t)
	page, err := os.ReadFile("../docs/operations/troubleshooting.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Why is this row wrong?\n")
	section, _, _ = strings.Cut(section, "\n## ")
	steps := numberedStep.FindAllString(section, -1)
	require.Len(t, steps, 6)

	s := newRecipeSite(t, storetest.NewDatabase(t, "SQLite"))
	s.exec("CREATE TABLE articles (id BIGINT PRIMARY KEY, views BIGINT)", "INSERT INTO articles VALUES (7, 0), (8, 0)",
		"CREATE TABLE scores (player TEXT PRIMARY KEY, points BIGINT)", "CREATE TABLE visits (user_id BIGINT, created_at TEXT)")
	_, views, _ := strings.Cut(findBlock(t, flushGuide, "job: views\n"), "mappings:\n")
	s.startJob("site", views+sectionMapping(t, "Leaderboards")+sectionMapping(t, "Queues"))
	app := newLiveApplication(t)
	app.start(s.redis)
	s.redis.Do(t, "ZADD", "leaderboard", "5", "ann")
	s.redis.Do(t, "RPUSH", "events", `{"user": {"id": 7}}`)
	s.drain("site")

	reveals := func(step int, cause string) bool {
		var printed strings.Builder
		for _, command := range inlineCommand.FindAllStringSubmatch(steps[step-1], -1) {
			out, _ := s.run(strings.ReplaceAll(command[1], "FILE", "site.yaml")) // some fail when they find the cause
			printed.WriteString(out)
		}
		return strings.Contains(printed.String(), cause)
	}

	s.mustRun("lockkeeper flush pause site --reason test")
	assert.True(t, reveals(1, "paused"), "a paused job")
	s.mustRun("lockkeeper flush resume site")

	s.redis.Do(t, "SET", "views:8", "many")
	s.redis.Do(t, "RPUSH", "events", `{"user": {"id": 8}, "referrer": "feed"}`)
	s.redis.Do(t, "INCR", "views:8:mobile")
	s.mustRun("lockkeeper flush drain -f site.yaml")
	assert.True(t, reveals(2, "views:8"), "an invalid value")
	s.waitFor("step 3 reveals the unmapped field", func() bool { return reveals(3, "referrer") }) // the worker reports periodically
	assert.True(t, reveals(4, "views:8:mobile"), "a key that matches no mapping")

	s.exec("UPDATE scores SET points = 99")
	assert.True(t, reveals(5, "99"), "an edit in SQL")

	const countedTwice = 2
	s.redis.Do(t, "DECRBY", "views:7", strconv.Itoa(countedTwice))
	app.awaitWrites()
	app.stop()
	s.mustRun("lockkeeper flush drain -f site.yaml")
	assert.Equal(t, s.column("SELECT views FROM articles WHERE id = 7"), strconv.Itoa(app.count()-countedTwice))
}
