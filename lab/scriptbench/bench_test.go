package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

const (
	root        = "../.."
	renewScript = "internal/lock/lockproto/lua/renew.lua"
)

func TestEveryScriptHasACase(t *testing.T) {
	scripts, cases, err := load(root)
	require.NoError(t, err, "each script needs a case, and each case needs an existing script and limits")

	// The check detects a mismatch in either direction.
	scripts["flush/lua/forgotten.lua"] = script.New("return 1")
	delete(scripts, renewScript)
	err = checkCases(scripts, cases)

	assert.ErrorContains(t, err, "flush/lua/forgotten.lua has no case")
	assert.ErrorContains(t, err, renewScript+" has a case, but is no script")
}

func TestLimitsAreReadFromSource(t *testing.T) {
	reader := limits{files: os.DirFS(root)}

	assert.GreaterOrEqual(t, reader.of(sourceDir, "MaxScriptBytes"), 1<<10)
	assert.NoError(t, reader.err)

	reader.of("flush", "noSuchLimit")
	assert.Error(t, reader.err, "unknown limit")
}

func TestScriptsReturnExpectedReplies(t *testing.T) {
	if !rig.Supported {
		t.Skip("optional: the benchmark needs Linux")
	}
	_, err := exec.LookPath("redis-server")
	if err != nil && os.Getenv("LOCKKEEPER_REDIS_SERVER") == "" && os.Getenv("CI") != "true" {
		t.Skip("optional: redis-server is not installed: run make deps")
	}
	only := ""
	if testing.Short() {
		only = "^internal/lock/lockproto/lua/re"
	}

	const runs = 1
	var out strings.Builder
	require.NoError(t, run(t.Context(), &out, root, only, runs))

	assert.Contains(t, out.String(), "| "+renewScript+" | 128 leases of one client | ")
}
