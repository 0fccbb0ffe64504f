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

const root = "../.."

// Each script needs a case, and each case needs an existing script and existing limits.
func TestEveryScriptHasACase(t *testing.T) {
	scripts, cases, err := load(root)
	require.NoError(t, err)
	scripts["flush/lua/forgotten.lua"] = script.New("return 1")
	delete(scripts, "internal/lock/lockproto/lua/renew.lua")
	err = checkCases(scripts, cases)
	for _, want := range []string{"flush/lua/forgotten.lua has no case", "internal/lock/lockproto/lua/renew.lua has a case, but is no script"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the check returned %v, want an error with %q", err, want)
		}
	}
	l := limits{files: os.DirFS(root)}
	n := l.of(sourceDir, "MaxScriptBytes")
	assert.GreaterOrEqual(t, n, 1<<10)
	assert.NoError(t, l.err)
	l.of("flush", "noSuchLimit")
	assert.Error(t, l.err, "an unknown limit was accepted")
}

// In one run of all cases, each script returns the reply that its case wants.
func TestCases(t *testing.T) {
	if !rig.Supported {
		t.Skip("optional: the benchmark needs Linux")
	}
	if _, err := exec.LookPath("redis-server"); err != nil && os.Getenv("LOCKKEEPER_REDIS_SERVER") == "" && os.Getenv("CI") != "true" {
		t.Skip("optional: redis-server is not installed: run make deps")
	}
	only := ""
	if testing.Short() {
		only = "^internal/lock/lockproto/lua/re"
	}
	var out strings.Builder
	require.NoError(t, run(t.Context(), &out, root, only, 1))
	assert.Contains(t, out.String(), "| internal/lock/lockproto/lua/renew.lua | 128 leases of one client | ", "no row of renew.lua in")
}
