package flushcmd

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// TestFlushOnACluster: the commands work with keys that can be marked or are scanned, and refuse
// others before they touch anything.
func TestFlushOnACluster(t *testing.T) {
	testcost.Long(t, "the flush on a cluster")
	t.Parallel()
	nodes := redistest.StartCluster(t, 3, 0)
	env := []string{"LOCKKEEPER_REDIS=" + clitest.ClusterURL(nodes[:2]...)}

	players, database := clitest.PlayersFile(t)
	for _, command := range []string{"check", "run --migrate", "status", "resync", "verify", "parked ls"} {
		args := append([]string{"flush"}, strings.Fields(command)...)
		clitest.RunWithEnv(t, env, append(args, "-f", players)...).Assert(t, cli.ExitUsage, "",
			players+`:5:11: not possible on a Redis Cluster: mapping of "player:{id}": a change can only be marked if the key has the hash tag {players}`)
	}
	if found, _ := filepath.Glob(database); found != nil {
		t.Error("a refused command has made the database")
	}

	file := clitest.WriteFile(t, "cluster.yaml", `job: players
database: sqlite:`+database+`
interval: 10ms
mappings:
  - keys: "player:{{players}}:{id}"
    table: player
    create: true
    key: {id: int64}
    columns: {score: {type: int64, field: points}}
  - keys: "visitor:{id}"
    scan: {every: 1s, deletes: 100%}
    table: visitor
    create: true
    key: {id: int64}
    columns: {name: text}
`)
	clitest.RunWithEnv(t, env, "flush", "check", "-f", file).Assert(t, cli.ExitOK, "player:{{players}}:{id} -> table player", "")
	untagged := clitest.WriteFile(t, "visits.yaml", "job: visits\ndatabase: sqlite:"+database+"\nmappings: [{keys: 'visit:{id}', table: visit, create: true, key: {id: int64}, columns: {n: int64}}]\n")
	clitest.Run(t, "flush", "run", "-f", untagged, "--redis", nodes[0].URL(), "--migrate").
		Assert(t, cli.ExitUsage, "", "is a Redis Cluster node: flush: not possible on a Redis Cluster: mapping of \"visit:{id}\": a change can only be marked if the key has the hash tag {visits}")
	process := clitest.Start(t, env, "flush", "run", "-f", file, "--migrate")
	process.WaitForLog("term began")

	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[2].Addr()}})
	defer func() { _ = rdb.Close() }()
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{nodes[2].Addr()}, DisableCache: true})
	require.NoError(t, err)
	defer client.Close()
	conn := rueidisconn.New(client)
	producer, err := flush.NewProducer(conn, "", "players")
	require.NoError(t, err)
	assert.ErrorIs(t, producer.Set(t.Context(), "player:7", "points", "1"), flush.ErrCluster)
	for id := range 10 {
		require.NoError(t, producer.Set(t.Context(), fmt.Sprintf("player:{players}:%d", id), "points", "1"))
		require.NoError(t, rdb.HSet(t.Context(), fmt.Sprintf("visitor:%d", id), "name", "Ann").Err())
	}
	db := clitest.OpenDatabase(t, database)
	rows := func(table string, want int) {
		t.Helper()
		redistest.WaitFor(t, fmt.Sprintf("%d rows in %s", want, table), func() bool {
			n := 0
			return db.QueryRow("SELECT count(*) FROM "+table).Scan(&n) == nil && n == want
		})
	}
	rows("player", 10)
	rows("visitor", 10)
	require.NoError(t, rdb.Del(t.Context(), "visitor:3").Err())
	rows("visitor", 9)

	visitors := flush.Mapping{Keys: "visitor:{id}", Table: "visitor", Scan: time.Minute,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "name", Type: flush.Text}}}
	engine, err := flush.New(conn, noSink{}, flush.Config{Job: "others", Mappings: []flush.Mapping{visitors}})
	require.NoError(t, err)
	if found, err := engine.Scan(t.Context(), "visitor"); err != nil || found.Changed != 9 {
		t.Errorf("a scan with rueidis: %+v, %v", found, err)
	}

	clitest.RunWithEnv(t, env, "flush", "drain", "-f", file).Assert(t, cli.ExitOK, "players is drained", "")
	clitest.RunWithEnv(t, env, "flush", "resync", "-f", file).Assert(t, cli.ExitOK, "19 keys in players: 19 marked", "")
	clitest.RunWithEnv(t, env, "flush", "drain", "-f", file).Assert(t, cli.ExitOK, "players is drained", "")
	clitest.RunWithEnv(t, env, "flush", "verify", "-f", file).Assert(t, cli.ExitOK, "Redis and the database match", "")
	redistest.WaitFor(t, "the worker has reported its keys", func() bool {
		return strings.Contains(clitest.RunWithEnv(t, env, "flush", "status", "-f", file).Stdout, "everything is flushed")
	})
	clitest.RunWithEnv(t, env, "flush", "parked", "ls", "-f", file).Assert(t, cli.ExitOK, "", "")
	process.Stop()
}
