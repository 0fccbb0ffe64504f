package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
)

// waitAsWorker tests waiting for replicas, using the worker's own code.
func (t *Target) waitAsWorker(ctx context.Context, f *Facts) error {
	if !t.Takes {
		return nil
	}

	waitsFor, err := replication.CheckReplicas(ctx, t.Conn, t.Prefix+trialName(), t.Topology == cli.Sentinel)
	if err == nil && waitsFor < len(f.Replicas) && t.Topology != cli.Cluster { // on a cluster, the key may be on another node
		err = fmt.Errorf("%w: it considers only %d of the %d replicas alive", replication.ErrCantWait, waitsFor, len(f.Replicas))
	}

	f.WaitErr = err
	return err
}

// checkTake reports anything that prevents take mappings from writing each entry exactly once.
func checkTake(f *Facts) []Finding {
	if !f.Takes {
		return nil
	}

	if f.Info == nil {
		return warning(codeNoInfo, "without INFO, a worker can't check the eviction policy or detect replicas",
			"Redis could evict staged entries, and a failover can restore entries that were already written", "allow INFO")
	}

	if findings := slices.Concat(f.takeEviction(), f.takePersistence(), f.takeReplicas()); len(findings) > 0 {
		return findings
	}

	return pass("Redis reports nothing that would lose or duplicate consumed entries")
}

func (f *Facts) takeEviction() []Finding {
	const command = "CONFIG SET maxmemory-policy noeviction"
	switch e := f.Info.Eviction(); {
	case e.Policy == "":
		return problem(Note, "the server does not report whether it can evict staged entries before they are written",
			"an evicted entry never reaches the database", turnEvictionOff)
	case e.Scope == flushstate.EvictsUnknown:
		return warning(codeUnknownEviction, "the server may evict staged entries before they are written: it uses an unrecognized eviction policy ("+e.Policy+")",
			"an evicted entry never reaches the database; flush run logs a warning and continues", turnEvictionOff)
	case e.LosesAnyKey():
		return problem(Serious, "Redis could evict staged entries before they are written (maxmemory-policy "+e.Policy+")",
			"flush run refuses to use this server, even with --allow-eviction", "", command)
	case e.Limited && e.Scope == flushstate.EvictsKeysWithTTL:
		return problem(Note, "Redis can evict counters and queues that have a TTL (maxmemory-policy "+e.Policy+")",
			"entries that are evicted before they are consumed never reach the database", "don't set a TTL on these keys, or disable eviction", command)
	}

	return nil
}

func (f *Facts) takePersistence() []Finding {
	const halts = "the job detects this and stops consuming until you run flush resume --accept-restored, which writes those entries a second time"
	switch sync := f.Config["appendfsync"]; {
	case f.Info["aof_enabled"] == "", f.Info["aof_enabled"] == "1" && sync == "":
		return problem(Note, "the server does not report whether a crash can restore entries that were already written", "if so, "+halts, "check the settings of your managed service")
	case f.Info["aof_enabled"] == "1" && sync != "always":
		return problem(Note, "a host crash can restore entries that were just written to the database", halts, "", "CONFIG SET appendfsync always")
	case f.Info["aof_enabled"] != "0":
		return nil
	case f.snapshotsDisabled():
		return warning(codeNoPersistence, "a Redis restart loses entries that have not been written to the database yet", "flush load can't recover them", "", "CONFIG SET appendonly yes")
	}

	return warning(codePersistence, "after a crash, the last snapshot restores entries that were already written to the database", halts, "", "CONFIG SET appendonly yes")
}

func (f *Facts) takeReplicas() (findings []Finding) {
	const why = "a failover could restore entries that were already written, so a worker " +
		"without this permission pauses its take mappings (on some servers, it only warns)"
	const risk = "a failover can restore entries that were already written, which halts the job"
	switch grant := acl.Grant(f.User, []string{"+wait"}); {
	case f.LacksWait && len(f.Replicas) > 0:
		findings = problem(Serious, "user "+f.User+" lacks permission to wait for staged batches to replicate", why, "allow WAIT on every server", grant)
	case f.LacksWait && f.Info.listsReplicas():
		findings = problem(Note, "user "+f.User+" can't run WAIT, which take mappings require as soon as the server has a replica", why, "", grant)
	case f.WaitErr == nil: // nothing to report
	case !errors.Is(f.WaitErr, replication.ErrCantWait):
		findings = problem(Note, "could not test whether a worker can wait for replicas: "+oneLine(f.WaitErr), "if it can't, "+risk, "resolve the error, then run doctor again")
	case !f.Info.listsReplicas() || len(f.Replicas) > 0:
		findings = warning(codeNoWait, "a worker "+oneLine(f.WaitErr), risk, "check the replica logs; the server must allow WAIT and list its replicas in INFO")
	default:
		findings = problem(Note, "a worker "+oneLine(f.WaitErr), "as soon as the server has a replica, "+risk, "use a server that allows WAIT and lists its replicas in INFO")
	}

	for _, r := range f.Replicas {
		if r.State != "online" || r.Lag > 10 {
			findings = append(findings, warning(codeReplicaLag, "replica "+r.Address+" may still contain entries that were already consumed",
				"a failover to this replica would restore entries that were already written, which halts the job", "check the replica's log")...)
		}
	}

	return findings
}
