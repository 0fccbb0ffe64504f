package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/replication"
)

// waitAsWorker tries the wait for replicas with the worker's own code.
func (p *Patient) waitAsWorker(ctx context.Context, f *Facts) error {
	if !p.Takes {
		return nil
	}
	waitsFor, err := replication.CheckReplicas(ctx, p.Conn, p.Prefix+trialName(), p.Topology == cli.Sentinel)
	if err == nil && waitsFor < len(f.Replicas) && p.Topology != cli.Cluster { // on a cluster, the key may be on another node
		err = fmt.Errorf("%w: it takes only %d of the %d for alive", replication.ErrCantWait, waitsFor, len(f.Replicas))
	}
	f.WaitDoubt = err
	return err
}

// checkTake reports what keeps mappings with take from writing each entry exactly once.
func checkTake(f *Facts) []Finding {
	if !f.Takes {
		return nil
	}
	if f.Info == nil {
		return bad(Warning, "without INFO, a worker sees neither the eviction policy nor the replicas",
			"Redis could evict entries that are taken, and a failover can bring back entries that are written", "allow INFO")
	}
	if findings := slices.Concat(f.takeEviction(), f.takePersistence(), f.takeReplicas()); len(findings) > 0 {
		return findings
	}
	return fine("nothing that Redis shows would lose or double taken entries")
}

func (f *Facts) takeEviction() []Finding {
	const command = "CONFIG SET maxmemory-policy noeviction"
	switch e := f.Info.Eviction(); {
	case e.Policy == "":
		return bad(Note, "the server does not say whether it can evict entries that are taken and not yet written",
			"an evicted entry never reaches the database", turnEvictionOff)
	case e.Scope == flushstate.EvictsUnknown:
		return bad(Warning, "the server may evict entries that are taken and not yet written, by a policy that Lockkeeper does not know ("+e.Policy+")",
			"an evicted entry never reaches the database; flush run warns, and works", turnEvictionOff)
	case e.LosesAnyKey():
		return bad(Serious, "Redis could evict entries that are taken and not yet written (maxmemory-policy "+e.Policy+")",
			"flush run refuses this server, also with --allow-eviction", "", command)
	case e.Limited && e.Scope == flushstate.EvictsKeysWithTTL:
		return bad(Note, "Redis can evict counters and queues that have a TTL (maxmemory-policy "+e.Policy+")",
			"what is evicted before it is taken never reaches the database", "give these keys no TTL", command)
	}
	return nil
}

func (f *Facts) takePersistence() []Finding {
	const holds = "the job notices that, and takes nothing until flush resume --accept-restored, which writes them twice"
	switch sync := f.Config["appendfsync"]; {
	case f.Info["aof_enabled"] == "", f.Info["aof_enabled"] == "1" && sync == "":
		return bad(Note, "the server does not say whether a crash can bring back entries that are written", "if so, "+holds, "look into the settings of the service")
	case f.Info["aof_enabled"] == "1" && sync != "always":
		return bad(Note, "a crash of the machine can bring back the entries that were written last", holds, "", "CONFIG SET appendfsync always")
	case f.Info["aof_enabled"] != "0":
		return nil
	case f.savesNothing():
		return bad(Warning, "a restart of Redis loses the entries that are not written yet", "flush load can't bring them back", "", "CONFIG SET appendonly yes")
	}
	return bad(Warning, "after a crash, the last snapshot brings back entries that are written", holds, "", "CONFIG SET appendonly yes")
}

func (f *Facts) takeReplicas() (findings []Finding) {
	const why = "a failover could bring back entries that are written; so a worker without the right pauses the mappings with take, or warns"
	const risk = "a failover can bring back entries that are written, and then the job halts"
	switch grant := rights.Grant(f.User, []string{"+wait"}); {
	case f.LacksWait && len(f.Replicas) > 0:
		findings = bad(Serious, "the user "+f.User+" can't wait until the replicas know what is taken", why, "allow WAIT on every server", grant)
	case f.LacksWait && f.Info.tellsReplicas():
		findings = bad(Note, "the user "+f.User+" can't send WAIT, which take needs as soon as the server has a replica", why, "", grant)
	case f.WaitDoubt == nil: // nothing to report
	case !errors.Is(f.WaitDoubt, replication.ErrCantWait):
		findings = bad(Note, "the doctor could not try whether a worker can wait for replicas: "+oneLine(f.WaitDoubt), "if it can't, "+risk, "solve that, and ask again")
	case !f.Info.tellsReplicas() || len(f.Replicas) > 0:
		findings = bad(Warning, "a worker "+oneLine(f.WaitDoubt), risk, "see the replicas' logs, and use a server that allows WAIT, and names its replicas in INFO")
	default:
		findings = bad(Note, "a worker "+oneLine(f.WaitDoubt), "as soon as the server has a replica, "+risk, "use a server that allows WAIT, and names its replicas in INFO")
	}
	for _, r := range f.Replicas {
		if r.State != "online" || r.Lag > 10 {
			findings = append(findings, bad(Warning, "the replica "+r.Address+" may not know what is taken",
				"a failover to it brings back entries that are written, and then the job halts", "see its log")...)
		}
	}
	return findings
}
