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

// On a cluster, keys must either have the job's hash tag or be scanned. Commands reject other mappings before they
// change anything.
func TestFlushOnACluster(t *testing.T) {
	testcost.Long(t, "the flush on a cluster")
	t.Parallel()
	nodes := redistest.StartCluster(t, 3, 0)
	env := []string{"LOCKKEEPER_REDIS=" + clitest.ClusterURL(nodes[:2]...)}

	players, database := clitest.PlayersFile(t)
	const needsTag = `not possible on a Redis Cluster: mapping of %q: ` +
		`a change can only be marked if the key has the hash tag {%s}`
	for _, command := range []string{"check", "run --migrate", "status", "resync", "verify", "parked ls"} {
		result := clitest.RunWithEnv(t, env, append(strings.Fields("flush "+command), "-f", players)...)
		result.Assert(t, cli.ExitUsage, "", players+":5:11: "+fmt.Sprintf(needsTag, "player:{id}", "players"))
	}
	created, _ := filepath.Glob(database)
	assert.Len(t, created, 0, "a rejected command must not create the database")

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
	run := func(command string) clitest.Result {
		return clitest.RunWithEnv(t, env, append(strings.Fields("flush "+command), "-f", file)...)
	}
	run("check").Assert(t, cli.ExitOK, "player:{{players}}:{id} -> table player", "")

	untagged := clitest.WriteFile(t, "visits.yaml", "job: visits\ndatabase: sqlite:"+database+`
mappings: [{keys: 'visit:{id}', table: visit, create: true, key: {id: int64}, columns: {n: int64}}]`)
	clitest.Run(t, "flush", "run", "-f", untagged, "--redis", nodes[0].URL(), "--migrate").
		Assert(t, cli.ExitUsage, "", "is a Redis Cluster node: flush: "+fmt.Sprintf(needsTag, "visit:{id}", "visits"))

	worker := clitest.Start(t, env, "flush", "run", "-f", file, "--migrate")
	worker.WaitForLog("term began")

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
	awaitRows := func(table string, want int) {
		t.Helper()
		redistest.WaitFor(t, fmt.Sprintf("%d rows in %s", want, table), func() bool {
			n := 0
			return db.QueryRow("SELECT count(*) FROM "+table).Scan(&n) == nil && n == want
		})
	}
	awaitRows("player", 10)
	awaitRows("visitor", 10)
	require.NoError(t, rdb.Del(t.Context(), "visitor:3").Err())
	awaitRows("visitor", 9)

	visitors := flush.Mapping{
		Keys: "visitor:{id}", Table: "visitor", Scan: time.Minute,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "name", Type: flush.Text}},
	}
	engine, err := flush.New(conn, noSink{}, flush.Config{Job: "others", Mappings: []flush.Mapping{visitors}})
	require.NoError(t, err)
	scan, err := engine.Scan(t.Context(), "visitor")
	require.NoError(t, err)
	assert.Equal(t, scan.Changed, 9, "a scan through rueidis must cover every node")

	run("drain").Assert(t, cli.ExitOK, "players is drained", "")
	run("resync").Assert(t, cli.ExitOK, "19 keys in players: 19 marked", "")
	run("drain").Assert(t, cli.ExitOK, "players is drained", "")
	run("verify").Assert(t, cli.ExitOK, "Redis and the database match", "")
	redistest.WaitFor(t, "the worker has reported its keys", func() bool {
		return strings.Contains(run("status").Stdout, "everything is flushed")
	})
	run("parked ls").Assert(t, cli.ExitOK, "", "")
	worker.Stop()
}
