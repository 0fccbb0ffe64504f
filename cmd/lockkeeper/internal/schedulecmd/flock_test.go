package schedulecmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestCheckNotesSharedFlockInCrontab(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, first, second string
		wantNotes           int
	}{
		{name: "same file", first: "flock /l a", second: "/usr/bin/flock -w 600 /l b", wantNotes: 1},
		{name: "options", first: "flock -xw 1.5 -E 0 /l a", second: "flock --timeout $T --wait=5 /l -c b", wantNotes: 1},
		{name: "quotes", first: `flock "/my l" a`, second: `sh -c "flock -n '/my l' b"`, wantNotes: 1},
		{name: "file descriptor", first: "(flock -n 9 || exit; a) 9>/l", second: "flock /l b", wantNotes: 1},
		{name: "second call", first: "flock /k flock /l a", second: "flock /l b", wantNotes: 1},
		{name: "reader and writer", first: "flock -s /l a", second: "flock /l b", wantNotes: 1},
		{name: "relative path", first: "flock ./l a", second: "flock l b", wantNotes: 1},
		{name: "two readers", first: "flock -ns /l a", second: "flock --shared /l b"},
		{name: "different files", first: "flock -w 5 /k a", second: "flock -w 5 /l b"},
		{name: "different files on one descriptor", first: "(flock 9; a) 9>/k", second: "(flock 9; b) 9>/l"},
		{name: "different directories", first: "cd /a && flock l a", second: "cd /b && flock l b"},
		{name: "twice in one entry", first: "flock /l a; flock /l b", second: "date"},
		{name: "other program", first: "feed-flock /l a", second: "feed-flock /l b"},
		{name: "distributed lock too", first: "lockkeeper run l -- flock /l a", second: "lockkeeper run l -- flock /l b"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "jobs", "CRON_TZ=UTC\n@daily "+tt.first+"\n@hourly "+tt.second+"\n")

			r := clitest.Run(t, "schedule", "check", "--crontab", file)

			assert.Equal(t, r.Code, cli.ExitOK, r.Stderr)
			assert.Equal(t, strings.Count(r.Stdout, "note: flock locks"), tt.wantNotes, r.Stdout)
			assert.Equal(t, strings.Count(r.Stdout, "--wait 0"), tt.wantNotes, r.Stdout)
		})
	}
}

func TestSemaphoreResolvesSharedFlock(t *testing.T) {
	t.Parallel()
	const jobs = `schedule: s
semaphores: {db: 1}
jobs:
  - {name: a, every: 1h, run: [flock, /l, date]}
  - {name: b, every: 1h, shell: flock /l date}
`
	fixed := strings.ReplaceAll(jobs, "every:", "semaphore: db, every:")

	before := clitest.Run(t, "schedule", "check", "-f", clitest.WriteFile(t, "s.yaml", jobs))
	after := clitest.Run(t, "schedule", "check", "-f", clitest.WriteFile(t, "s.yaml", fixed))

	before.Assert(t, cli.ExitOK, "a and b can overlap", "")
	assert.Contains(t, before.Stdout, "note: no job uses the semaphore db")
	assert.Equal(t, after.Code, cli.ExitOK)
	assert.NotContains(t, after.Stdout, "note:")
}
