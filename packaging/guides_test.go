package packaging_test

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestGuidesInAnyOrder follows the README and all guides in one shell, in one directory and on one Redis, so each meets
// what the earlier ones left behind. Between the two orders, every page comes both before and after every other.
// Unlike TestDocuments, it saves a config file only when its page says so.
func TestGuidesInAnyOrder(t *testing.T) {
	skipUnless(t, inClone, "hash psql redis-cli script sqlite3", "/usr/bin/python3 -c 'import redis'")
	(&user{t: t, dir: ".."}).run(downloadModules)
	guides, err := fs.Glob(os.DirFS(".."), "docs/guides/*.md")
	require.NoError(t, err)

	// That guide tells its reader to start with the flush guide's last example.
	guides = slices.DeleteFunc(guides, func(page string) bool { return page == changesGuide })
	forward := append([]string{"README.md"}, guides...)
	backward := slices.Clone(forward)
	slices.Reverse(backward)

	for name, pages := range map[string][]string{"forward": forward, "backward": backward} {
		t.Run(name, func(t *testing.T) {
			if rerunInNamespaces(t, "^TestGuidesInAnyOrder$/"+name) {
				return
			}

			r := newGuideReader(t)
			for _, page := range pages {
				r.followGuide(page)
				if page == flushGuide {
					r.followGuide(changesGuide)
				}
			}
			r.moveToOwnDatabase()
		})
	}
}

// newGuideReader returns a reader who has installed the binary, and is in a module that requires the library.
func newGuideReader(t *testing.T) *reader {
	t.Helper()
	m := newMachine(t)
	m.redis.Do(t, "CONFIG", "SET", "save", "3600 1") // a default Redis takes snapshots, which doctor checks

	r := newReader(t, m, make(usedKeys), make(map[string]string), "README.md")
	r.mustRun(pagePrerequisites[goFlushGuide] + " && PAGE=$PWD && export CGO_ENABLED=0")
	r.mustRun("go install -C ../lockkeeper ./cmd/lockkeeper")
	r.mustRun("lockkeeper flush script >mark.lua")
	return r
}

// followGuide runs the examples of a page, and then stops the processes that they started.
func (r *reader) followGuide(page string) {
	r.Helper()
	for _, b := range blocksOf(r.T, page) {
		if b.file != "" {
			require.Equal(r, r.files[b.file], "", page+" must not overwrite "+b.file)
			r.files[b.file] = b.text
			r.write(b.file, r.machine.localize.Replace(b.text))
		}

		isInstallation := page == "README.md" && (b.heading == "Lockkeeper" || b.heading == "Install")
		isExcerpt := b.language == "yaml" && b.file == ""
		switch {
		case isInstallation, isExcerpt: // TestDocuments checks these
		case page != frameworksPage:
			r.runBlock(b)
		case b.file != "":
			r.flushFrameworkCounter(b)
		}
	}
	r.stop()
}

var keysAndTable = regexp.MustCompile(`(?s)keys: "(.*)\{id\}".*table: (\w+)`)

// flushFrameworkCounter runs a recipe's job on a database of its own. redis-cli stands in for the framework.
func (r *reader) flushFrameworkCounter(b block) {
	r.Helper()
	match := keysAndTable.FindStringSubmatch(b.text)
	require.Len(r, match, 3, b.text)
	prefix, table := match[1], match[2]
	database := strings.TrimSuffix(b.file, ".yaml") + ".db"
	const create = "sqlite3 %s 'CREATE TABLE %s (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO %[2]s VALUES (7, 1000)'"
	r.mustRun(fmt.Sprintf(create, database, table))
	r.setDatabase(b.file, "sqlite:"+database)

	r.mustRun("redis-cli INCR " + prefix + "7")
	r.flushOnce(b.file)

	assert.Equal(r, r.mustRun("sqlite3 "+database+" 'SELECT views FROM "+table+"'"), "1001\n", b.file)
}

// workerRole is how the flush guide's block with the worker's role and privileges starts.
const workerRole = "-- migrate needs CREATE"

// moveToOwnDatabase follows the flush guide's "Move to your own database".
func (r *reader) moveToOwnDatabase() {
	r.Helper()
	const psql = "psql -At -h 127.0.0.1 -U lockkeeper -v ON_ERROR_STOP=1 "
	r.mustRun(psql + "postgres -c 'CREATE DATABASE blog'")
	r.mustRun(psql + "blog -c 'CREATE TABLE articles (id bigint PRIMARY KEY, views bigint); INSERT INTO articles VALUES (7, 50)'")

	r.mustRun("lockkeeper flush forget views --yes")
	r.write("role.sql", findBlock(r.T, flushGuide, workerRole))
	r.mustRun(psql + "blog -f role.sql")
	r.setDatabase("views.yaml", r.machine.localize.Replace("postgres://blog_flusher@localhost:5432/blog"))
	r.mustRun("redis-cli INCR views:7")
	r.flushOnce("views.yaml")

	assert.Equal(r, r.mustRun(psql+"blog -c 'SELECT views FROM articles'"), "51\n")
}

func (r *reader) setDatabase(file, url string) {
	r.Helper()
	r.write(file, regexp.MustCompile(`(?m)^database: .*`).ReplaceAllLiteralString(r.files[file], "database: "+url))
}

// flushOnce runs a job until it has written the pending changes.
func (r *reader) flushOnce(file string) {
	r.Helper()
	r.serve("lockkeeper flush run --migrate -f "+file, workerReady, 1)
	r.mustRun("lockkeeper flush drain -f " + file)
	r.stop()
}
