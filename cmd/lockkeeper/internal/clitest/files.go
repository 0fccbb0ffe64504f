package clitest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// AssertGolden checks that got matches a golden file in testdata.
func AssertGolden(t *testing.T, name, got string) {
	t.Helper()
	AssertGoldenAt(t, filepath.Join("testdata", name), got)
}

// AssertGoldenAt is [AssertGolden] for a file in any directory.
func AssertGoldenAt(t *testing.T, path, got string) {
	t.Helper()
	if *contract.Update {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o600))
	}

	want, err := os.ReadFile(path)
	require.NoError(t, err)

	if got != string(want) {
		t.Errorf("got:\n%s\nwant, from %s (go test -update writes it):\n%s", got, path, want)
	}
}

// PlayersFile writes a flush config file. It returns the paths of the file and its SQLite database.
func PlayersFile(t *testing.T) (path, database string) {
	t.Helper()
	database = filepath.Join(t.TempDir(), "players.db")
	return WriteFile(t, "players.yaml", `job: players
database: sqlite:`+database+`
interval: 10ms
mappings:
  - keys: "player:{id}"
    table: player
    create: true
    key: {id: int64}
    columns:
      name: text
      score: {type: int64, field: points}
`), database
}

// ClusterURL returns a cluster URL with long timeouts, for tests that don't involve a failover.
func ClusterURL(nodes ...*redistest.Server) string {
	var addrs []string
	for _, node := range nodes {
		addrs = append(addrs, node.Addr())
	}

	return "redis-cluster://" + strings.Join(addrs, ",") + "?read_timeout=1m&write_timeout=1m"
}

// ReadFile reads a file.
func ReadFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)

	return string(data)
}

// Now is the present time in golden files.
var Now = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
