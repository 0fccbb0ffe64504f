package packaging_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const libraryGuide = "docs/guides/library.md"

// quickStarts lists what a new user follows after the installation, in reading order. A section is a heading's prefix.
var quickStarts = []struct{ page, section string }{
	{page: "README.md", section: "One active worker"},
	{page: "README.md", section: "Run or skip"},
	{page: "README.md", section: "Distributed cron"},
	{page: "README.md", section: "Write-behind"},
	{page: libraryGuide, section: "Quick start"},
	{page: "docs/guides/run.md", section: "Quick start"},
	{page: "docs/guides/schedule.md", section: "Quick start"},
	{page: "docs/guides/flush.md", section: "Quick start"},
	{page: "docs/guides/flush.md", section: "Generate a config file"},
}

// TestQuickStarts follows the examples in one directory and on one Redis, so each meets what the earlier ones left
// behind. Unlike TestDocuments, it provides none of the files or programs that they name.
func TestQuickStarts(t *testing.T) {
	skipUnless(t, inClone, "hash redis-cli script sqlite3")
	(&user{t: t, dir: ".."}).run("go list -deps ./cmd/lockkeeper") // the namespaces have no network
	if rerunInNamespaces(t, "^TestQuickStarts$") {
		return
	}

	m := newMachine(t)
	m.redis.Do(t, "CONFIG", "SET", "save", "3600 1") // a default Redis takes snapshots, which doctor checks
	r := newReader(t, m, make(usedKeys), nil, "README.md")
	r.mustRun(pagePrerequisites[libraryGuide] + " && PAGE=$PWD")
	r.mustRun("go install -C ../lockkeeper ./cmd/lockkeeper")
	r.runBlock(blocksOf(t, libraryGuide)[0]) // the README links to this step before its Go program

	for _, start := range quickStarts {
		blocks := slices.DeleteFunc(blocksOf(t, start.page), func(b block) bool {
			return !strings.HasPrefix(b.heading, start.section)
		})
		require.GreaterOrEqual(t, len(blocks), 1, start)

		for _, b := range blocks {
			if b.file != "" {
				r.write(b.file, m.localize.Replace(b.text))
			}
			r.runBlock(b)
		}
		r.stop()
	}
}
