package source_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// An ambiguousClient embeds two clients, so the adapter can't tell which one knows the servers.
type ambiguousClient struct {
	redis.UniversalClient
	spareClient
}

type spareClient struct{ redis.UniversalClient }

func hideServers(cluster *flushtest.Cluster) redis.UniversalClient {
	return ambiguousClient{cluster.Client, spareClient{cluster.Client}}
}

func TestClientThatHidesThePrimaries(t *testing.T) {
	testcost.Long(t, "the other tests on a cluster")
	t.Parallel()
	flushtest.RunOnCluster(t, map[string]func(*testing.T, *flushtest.Cluster){
		"stranded marks":    strandedOnHiddenPrimaries,
		"restored database": restoredOnHiddenPrimaries,
		"scanned keys":      scannedOnHiddenPrimaries,
	})
}

func strandedOnHiddenPrimaries(t *testing.T, cluster *flushtest.Cluster) {
	env := flushtest.NewEnv(t, hideServers(cluster), flushtest.TaggedPlayers())
	env.SetMarked(flushtest.TaggedPrefix+"1", "name", "Ann")
	env.Do("RENAME", env.Keys().Dirty, env.Keys().Held("removed"))

	session := env.NewSession()
	env.RunPassWith(session)
	env.RunPassWith(session)

	env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
}

func restoredOnHiddenPrimaries(t *testing.T, cluster *flushtest.Cluster) {
	env := flushtest.NewEnv(t, hideServers(cluster), flushtest.TaggedPlayers())
	env.RunPass()
	env.Exec("CREATE TABLE backup AS SELECT * FROM lockkeeper_fence")
	env.SetMarked(flushtest.TaggedPrefix+"1", "name", "Ann")
	env.RunPass()
	env.Exec("DELETE FROM player", "DELETE FROM lockkeeper_fence", "INSERT INTO lockkeeper_fence SELECT * FROM backup")

	env.RunPass()

	env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
}

func scannedOnHiddenPrimaries(t *testing.T, cluster *flushtest.Cluster) {
	players := flushtest.Players()
	players.Scan = time.Hour
	env := flushtest.NewEnv(t, hideServers(cluster), players)
	env.DoMany(100, func(i int) []any { return []any{"HSET", fmt.Sprint("player:", i), "name", "Ann"} })

	env.ScanTable("player")
	env.RunPass()

	env.AssertRows("SELECT count(*) FROM player", "100")

	// While its slot is migrating, a single routing key would lead to the wrong primary.
	const lastSlot = script.Slots - 1
	from, to := cluster.Nodes[2], cluster.Nodes[0]
	slot := fmt.Sprint(lastSlot)
	to.Do(t, "CLUSTER", "SETSLOT", slot, "IMPORTING", from.Do(t, "CLUSTER", "MYID").(string))
	defer to.Do(t, "CLUSTER", "SETSLOT", slot, "STABLE")
	from.Do(t, "CLUSTER", "SETSLOT", slot, "MIGRATING", to.Do(t, "CLUSTER", "MYID").(string))
	defer from.Do(t, "CLUSTER", "SETSLOT", slot, "STABLE")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()

	_, err := env.NewEngine(env.Conn, nil).Resync(ctx, "", nil)

	assert.ErrorIs(t, err, context.DeadlineExceeded)
}
