package flushcmd

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A rollout continues only if the new pod is ready:
// https://kubernetes.io/docs/concepts/workloads/controllers/deployment/#min-ready-seconds
func TestOnlyAWorkerThatCouldTakeOverIsReady(t *testing.T) {
	testcost.Long(t, "the waits for readiness")
	t.Parallel()
	env := newEmptiedEnv(t, "")
	startActiveWorker(env).WaitForLog(haltLog)

	corrected := startWorker(env, clitest.WithMetrics...)
	redistest.WaitFor(t, "a standby of the halted job is ready", func() bool {
		code, _ := corrected.Get("/readyz")
		return code == http.StatusOK
	})

	file := clitest.ReadFile(t, env.File)
	for database, wantLog := range map[string]string{
		"postgres://app@" + env.Server.Addr() + "/app?sslmode=disable": "waiting for the database", // a wrong port
		"sqlite:" + filepath.Join(t.TempDir(), "other.db"):             "not ready to become active",
	} {
		env.File = clitest.WriteFile(t, "wrong.yaml", strings.Replace(file, "sqlite:"+env.Database, database, 1))
		wrong := clitest.Start(t, nil, env.Args("run", append([]string{"--migrate"}, clitest.WithMetrics...)...)...)
		wrong.WaitForLog(wantLog)

		wrong.Get("/check/") // this process can reach Redis
		code, body := wrong.Get("/readyz")
		assert.Equal(t, code, http.StatusServiceUnavailable, database, body)
	}
}
