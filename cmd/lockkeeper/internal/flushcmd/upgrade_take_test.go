package flushcmd

import (
	"fmt"
	"strconv"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// testBothVersionsTake alternates between two versions that consume the same keys. Each worker is killed while entries
// are pending. The next one must continue from its checkpoint, without a halt and without reporting a loss.
func testBothVersionsTake(t *testing.T, first, second clitest.Version) {
	// Only a job with a mirror mapping reports a missing checkpoint row.
	const mirror = `  - {keys: "player:{id}", table: player, create: true, key: {id: int64}, columns: {points: int64}}`
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, endlessTTL+clitest.TakeMappings+mirror)
	env.App = clitest.NewApplication(t, env.Redis, "", env.Database)
	env.Exec(`CREATE TABLE post (id integer PRIMARY KEY, views integer, likes integer);
		INSERT INTO post VALUES (1, 0, 0); CREATE TABLE event (n integer)`)
	first.Program(t, env.Args("migrate")...).Assert(t, cli.ExitOK, "is ready", "")

	written := 0
	write := func() {
		for range 20 {
			written++
			env.App.SetPoints(1, written)
			env.Server.Do(t, "HINCRBY", "views", "post_1", "1")
			env.Server.Do(t, "INCR", "likes:1")
			env.Server.Do(t, "RPUSH", "log", fmt.Sprintf(`{"n": %d}`, written))
		}
	}

	for _, version := range []clitest.Version{first, second, first} {
		write()
		worker := version.Start(t, env.Args("run")...)
		worker.WaitForLog("term began")
		for _, query := range []string{
			"SELECT points FROM player",
			"SELECT views FROM post",
			"SELECT likes FROM post",
			"SELECT count(*) FROM event",
			"SELECT count(DISTINCT n) FROM event",
		} {
			awaitQuery(env, query, strconv.Itoa(written))
		}
		control := fmt.Sprint(env.Server.Do(t, "HGETALL", lockKey+":control"))
		assert.NotContains(t, control, "loss:", "the job must not report a loss")

		write()
		worker.SignalAndWait(syscall.SIGKILL)
		expireLock(env)
	}
}
