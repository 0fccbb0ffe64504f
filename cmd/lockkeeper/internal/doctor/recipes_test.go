package doctor_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const recipeTables = `
CREATE TABLE articles (id bigint PRIMARY KEY, views bigint NOT NULL);
CREATE TABLE article (id bigint PRIMARY KEY, views bigint NOT NULL);
CREATE TABLE blog_article (id bigint PRIMARY KEY, views bigint NOT NULL);
CREATE TABLE posts (id bigint PRIMARY KEY, views bigint, likes bigint);
CREATE TABLE files (id bigint PRIMARY KEY, downloads bigint);
CREATE TABLE users (id bigint PRIMARY KEY, seen_at timestamptz);
CREATE TABLE likes (user_id bigint, post_id bigint, PRIMARY KEY (post_id, user_id));
CREATE TABLE post_views (post_id bigint, day date, views bigint NOT NULL, PRIMARY KEY (post_id, day));
CREATE TABLE chats (id bigint PRIMARY KEY, last_body text, last_at timestamptz);
CREATE TABLE daily_stats (day date PRIMARY KEY, views bigint, visitors bigint);
CREATE TABLE visits (user_id bigint, created_at timestamptz);
CREATE TABLE audit_log (actor text NOT NULL, ip text, entry jsonb);
CREATE TABLE scores (player text PRIMARY KEY, points bigint);
CREATE TABLE search_log (word text, n bigint);
CREATE TABLE totals (searches bigint);
WITH RECURSIVE ids(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM ids WHERE i < 20) INSERT INTO articles SELECT i, 1000 * i FROM ids;
INSERT INTO article SELECT * FROM articles;
INSERT INTO blog_article SELECT * FROM articles;
INSERT INTO files SELECT * FROM articles;
INSERT INTO posts SELECT id, views, 1 FROM articles;
INSERT INTO users (id) SELECT id FROM articles;
INSERT INTO chats (id) SELECT id FROM articles;
INSERT INTO totals VALUES (0)`

// recipeWrites maps each key pattern in the manual to what its application sends; see writeSamples.
var recipeWrites = map[string]string{
	"hits:{id}":       "INCRBY hits:# 3",
	"views:{id}":      "INCRBY views:# 3",
	"views_{day}":     "HINCRBY views_20260102 post_# 1",
	"downloads:{id}":  "SET downloads:# #003",
	"last_seen":       "HSET last_seen # 1767225600",
	"likes:{post_id}": "SADD likes:# 7 8",
	"daily:{day}":     "HINCRBY daily:2026-01-02 # 1",
	"messages":        `RPUSH messages {"chat":#,"body":"Hi","at":"2026-01-02T18:30:00Z"}`,
	"likes:{id}":      "SADD likes:# ann bob",
	"pv:{day}":        "INCR pv:2026-01-02",
	"uv:{day}":        "PFADD uv:2026-01-02 user#",
	"events":          `RPUSH events {"user":{"id":#}}`,
	"audit":           `RPUSH audit {"actor":"user#","ip":"192.0.2.1"}`,
	"leaderboard":     "ZINCRBY leaderboard 5 player#",
	"searches":        "ZINCRBY searches 1 word#",
	"player:{id}":     "HSET player:# name Ann points 12",
	":1:views:{id}":   "INCR :1:views:#",
	"blog:views:{id}": "INCR blog:views:#",

	"usage:{tenant}:{hour}":                     "HINCRBY usage:#:2026010215 calls 1",
	"article-views:{id}":                        "INCR article-views:#",
	"laravel_database_laravel_cache:views:{id}": "INCR laravel_database_laravel_cache:views:#",
}

var (
	yamlBlock    = regexp.MustCompile("(?s)```yaml\n(.*?)```")
	crontabBlock = regexp.MustCompile(`echo '([^']*)' > \S+\.crontab`)
	keysSetting  = regexp.MustCompile(`\bkeys: "?([^"\s]+)`)
	oneOffYear   = regexp.MustCompile(`\bat: \d{4}`)
)

func TestRecipesGetNoWarnings(t *testing.T) {
	testcost.Long(t, "doctor on every recipe")
	t.Parallel()
	postgres := sqltest.Start(t, sqltest.Postgres)
	guides, err := filepath.Glob("../../../../docs/guides/*.md")
	require.NoError(t, err)

	var flushJobs, schedules, crontabs int
	for _, path := range append(guides, "../../../../README.md") {
		name := filepath.Base(path)
		if name == "flush-cache.md" {
			continue // its two files depend on each other, so TestCacheRecipe runs doctor on them
		}

		page := clitest.ReadFile(t, path)
		for _, block := range yamlBlock.FindAllStringSubmatch(page, -1) {
			recipe := block[1]
			if keys := keysSetting.FindStringSubmatch(recipe); keys != nil {
				flushJobs++
				t.Run(name+" "+keys[1], func(t *testing.T) { followFlushRecipe(t, postgres, recipe) })
				continue
			}

			schedules++
			t.Run(name+" schedule", func(t *testing.T) { followScheduleRecipe(t, "-f", recipe) })
		}

		for _, block := range crontabBlock.FindAllStringSubmatch(page, -1) {
			crontabs++
			t.Run(name+" crontab", func(t *testing.T) { followScheduleRecipe(t, "--crontab", "HOME="+t.TempDir()+"\n"+block[1]) })
		}
	}

	assert.Greater(t, flushJobs, 0)
	assert.Greater(t, schedules, 0)
	assert.Greater(t, crontabs, 0)
}

func followFlushRecipe(t *testing.T, postgres *sqltest.Server, recipe string) {
	t.Parallel()
	var writes []string
	for _, keys := range keysSetting.FindAllStringSubmatch(recipe, -1) {
		write, isKnown := recipeWrites[keys[1]]
		require.True(t, isKnown, "add this pattern to recipeWrites:", keys[1])
		writes = append(writes, write)
	}

	database := "sqlite:" + filepath.Join(t.TempDir(), "recipe.db")
	if !strings.Contains(recipe, "database: sqlite:") {
		database = postgres.NewDatabase(t)
	}
	execSQL(t, database, recipeTables)
	server := redistest.Start(t, redistest.Args("--appendonly", "yes"))
	env := []string{"LOCKKEEPER_REDIS=" + server.URL(), "LOCKKEEPER_DATABASE=" + database}
	file := clitest.WriteFile(t, "recipe.yaml", completeFlushRecipe(recipe))
	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "", "")
	assertNoJobWarnings(t, "without data", env, "-f", file)

	writeSamples(t, server, writes...)
	assertNoJobWarnings(t, "before the first flush", env, "-f", file)

	worker := startWorker(t, env, file)
	clitest.RunWithEnv(t, env, "flush", "drain", "-f", file, "--timeout", "1m").Assert(t, cli.ExitOK, "", "")
	assertNoJobWarnings(t, "while idle", env, "-f", file)

	worker.SignalAndWait(syscall.SIGTERM)
	writeSamples(t, server, writes...)
	assertNoJobWarnings(t, "during a restart", env, "-f", file)
}

// completeFlushRecipe adds the lines that a guide omits from an excerpt.
func completeFlushRecipe(recipe string) string {
	if !strings.Contains(recipe, "table:") && !strings.Contains(recipe, "sql:") {
		recipe += "    table: player\n    create: true\n    key: {id: int64}\n    columns: {name: text}\n"
	}

	if !strings.Contains(recipe, "mappings:") {
		recipe = "job: recipe\nmappings:\n" + recipe
	}

	return recipe
}

func followScheduleRecipe(t *testing.T, flag, recipe string) {
	t.Parallel()
	env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}
	withScripts := strings.ReplaceAll(recipe, "run: [echo, ", "run: [./job.sh, ")
	assertNoJobWarnings(t, "on a host without its scripts", env, flag, clitest.WriteFile(t, "recipe", withScripts))

	runnable := oneOffYear.ReplaceAllString(recipe, "at: 2099")
	file := clitest.WriteFile(t, "recipe", runnable)
	startScheduler(t, env, flag, file)
	assertNoJobWarnings(t, "while running", env, flag, file)
}

func assertNoJobWarnings(t *testing.T, when string, env []string, args ...string) {
	t.Helper()
	for _, f := range diagnoseWithEnv(t, env, cli.ExitOK, args...).Findings {
		switch f.Check {
		case "job", "status", "standby", "keys", "take", "follow", "tables", "crontab":
			assert.NotEqual(t, f.Level, doctor.Warning, when, f)
			assert.NotContains(t, f.What, "could not check", when)
			assert.NotContains(t, f.What, "could not read", when)
		}
	}
}
