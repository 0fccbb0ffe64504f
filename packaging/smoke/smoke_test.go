package smoke

import (
	"database/sql"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The documented exit codes of lockkeeper run.
const (
	exitLockHeld = 75
	exitLockLost = 76
	exitNotFound = 127
)

func TestSmoke(t *testing.T) {
	testcost.Long(t, "the smoke test")
	binary := buildBinary(t)

	tests := []struct {
		name string
		run  func(*testing.T, *fixture)
	}{
		{"arguments and exit codes", testRun},
		{"mutual exclusion", testMutualExclusion},
		{"losing the lock terminates the command", testLostLock},
		{"killing lockkeeper terminates the command", testKilledHolder},
		{"schedule", testSchedule},
		{"flush with a takeover", testFlush},
		{"demo", testDemo},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { tt.run(t, newFixture(t, binary)) })
	}
}

func testRun(t *testing.T, f *fixture) {
	output := f.run("run", "task", "--", f.self, "child", "echo", "two words", "Zürich")
	assert.Contains(t, output, `lock=task args=["two words" "Zürich"]`)

	f.start("run", "task", "--", f.self, "child", "exit-3").requireExit(3)
	f.start("run", "task", "--", "no-such-program").requireExit(exitNotFound)
}

func testMutualExclusion(t *testing.T, f *fixture) {
	holder, command := holdLock(t, f, "1h")
	waiter := f.start("run", "task", "--", f.self, "child", "echo")
	f.start("run", "--wait", "0", "task", "--", f.self, "child", "echo").requireExit(exitLockHeld)
	assert.NotContains(t, waiter.output(), "args=[]")

	require.NoError(t, command.Close())
	holder.requireExit(0)
	waiter.requireExit(0)
	assert.Contains(t, waiter.output(), "args=[]")
}

func testLostLock(t *testing.T, f *fixture) {
	holder, command := holdLock(t, f, "10s")
	require.NoError(t, f.redis.FlushAll(t.Context()).Err())
	holder.requireExit(exitLockLost)
	requireDisconnect(t, command)
}

func testKilledHolder(t *testing.T, f *fixture) {
	holder, command := holdLock(t, f, "10s")
	f.start("run", "--wait", "0", "task", "--", f.self, "child", "echo").requireExit(exitLockHeld)
	holder.kill()
	requireDisconnect(t, command)
}

// holdLock starts a command under the lock "task", and returns a connection that stays open while the command runs.
// Closing the connection makes the command exit.
func holdLock(t *testing.T, f *fixture, ttl string) (holder *process, command net.Conn) {
	t.Helper()
	listener := listen(t)
	defer listener.Close()

	holder = f.start("run", "--ttl", ttl, "task", "--", f.self, "child", "connect", listener.Addr().String())
	command, err := listener.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { command.Close() })
	return holder, command
}

func requireDisconnect(t *testing.T, command net.Conn) {
	t.Helper()
	require.NoError(t, command.SetReadDeadline(time.Now().Add(timeout)))
	_, err := command.Read(make([]byte, 1))
	require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the command is still running")
}

const scheduleConfig = `
schedule: chores
timezone: Europe/Berlin
jobs:
  - {name: hello, every: 1s, run: [%[1]q, child, echo, scheduled]}
  - {name: report, cron: "0 0 29 2 *", dir: %[2]q, run: [%[3]q, child, echo, triggered]}
`

func testSchedule(t *testing.T, f *fixture) {
	dir, name := filepath.Split(f.self)
	relativePath := filepath.FromSlash("./" + name)
	config := f.writeFile("chores.yaml", fmt.Sprintf(scheduleConfig, f.self, dir, relativePath))
	f.start("schedule", "run", "-f", config).waitForOutput(`args=["scheduled"]`)

	f.run("schedule", "trigger", "chores/report", "--wait")
	assert.Contains(t, f.run("schedule", "logs", "chores/report"), `args=["triggered"]`)
}

const flushConfig = `
job: counters
database: sqlite:blog.db
mappings:
  - keys: "views:{id}"
    source: string
    take: true
    table: articles
    write: update
    key: {id: int64}
    columns: {views: {type: int64, merge: add}}
`

func testFlush(t *testing.T, f *fixture) {
	db, err := sql.Open("sqlite", filepath.Join(f.dir, "blog.db")+"?_pragma=busy_timeout(60000)")
	require.NoError(t, err)
	defer db.Close()

	_, err = db.Exec("CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)")
	require.NoError(t, err)

	config := f.writeFile("counters.yaml", flushConfig)
	addViews := func(n int64) (total int) {
		require.NoError(t, f.redis.IncrBy(t.Context(), "views:7", n).Err())
		f.run("flush", "drain", "-f", config)
		require.NoError(t, db.QueryRow("SELECT views FROM articles").Scan(&total))
		return total
	}

	active := f.start("flush", "run", "-f", config, "--migrate")
	active.waitForOutput("epoch=")
	assert.Equal(t, addViews(3), 1003)

	standby := f.start("flush", "run", "-f", config)
	active.kill()
	standby.waitForOutput("epoch=")
	assert.Equal(t, addViews(20), 1023)
}

func testDemo(t *testing.T, f *fixture) {
	if runtime.GOOS == "windows" {
		t.Skip("the demo needs Linux, macOS or WSL")
	}

	assert.Contains(t, f.run("demo"), "nothing was lost")
}
