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
func (t *Target) waitAsWorker(ctx context.Context, f *Facts) {
	if !t.Takes {
		return
	}

	waitsFor, err := replication.CheckReplicas(ctx, t.Conn, t.Prefix+trialName(), t.Topology == cli.Sentinel)
	isSameServer := t.Topology != cli.Cluster // on a cluster, the key may be on another node
	if err == nil && isSameServer && waitsFor < len(f.Replicas) {
		err = fmt.Errorf("%w: it considers only %d of the %d replicas alive",
			replication.ErrCantWait, waitsFor, len(f.Replicas))
	}

	f.WaitErr = err
}

// checkTake reports anything that prevents take mappings from writing each entry exactly once.
func checkTake(f *Facts) []Finding {
	if !f.Takes {
		return nil
	}

	if f.Info == nil {
		return []Finding{{
			Level: Warning,
			Code:  codeNoInfo,
			What:  "without INFO, a worker can't check the eviction policy or detect replicas",
			Why:   "Redis could evict staged entries, and a failover can restore entries that were already written",
			Fix:   "allow INFO",
		}}
	}

	if findings := slices.Concat(f.takeEviction(), f.takePersistence(), f.takeReplicas()); len(findings) > 0 {
		return findings
	}

	return pass("Redis reports nothing that would lose or duplicate consumed entries")
}

func (f *Facts) takeEviction() []Finding {
	switch e := f.Info.eviction(); {
	case e.Policy == "":
		return []Finding{{
			Level: Note,
			What:  "the server does not report whether it can evict staged entries before they are written",
			Why:   "an evicted entry never reaches the database",
			Fix:   lookUpEviction,
		}}
	case e.Scope == flushstate.EvictsUnknown:
		return []Finding{{
			Level: Warning,
			Code:  codeUnknownEviction,
			What: "the server may evict staged entries before they are written: " +
				"it uses an unrecognized eviction policy (" + e.Policy + ")",
			Why: "an evicted entry never reaches the database; flush run logs a warning and continues",
			Fix: lookUpEviction,
		}}
	case e.LosesAnyKey():
		return []Finding{{
			Level: Serious,
			What:  "Redis could evict staged entries before they are written (maxmemory-policy " + e.Policy + ")",
			Why:   "flush run refuses to use this server, even with --allow-eviction",
			Fix:   avoidEviction,
		}}
	case e.Limited && e.Scope == flushstate.EvictsKeysWithTTL:
		return []Finding{{
			Level: Note,
			What:  "Redis can evict counters and queues that have a TTL (maxmemory-policy " + e.Policy + ")",
			Why:   "entries that are evicted before they are consumed never reach the database",
			Fix:   "don't set a TTL on these keys, or " + avoidEviction,
		}}
	}

	return nil
}

func (f *Facts) takePersistence() []Finding {
	const halts = "the job detects this and stops consuming until you run flush resume --accept-restored, " +
		"which writes those entries a second time"
	switch sync := f.Config["appendfsync"]; {
	case f.Info["aof_enabled"] == "", f.Info["aof_enabled"] == "1" && sync == "":
		return []Finding{{
			Level: Note,
			What:  "the server does not report whether a crash can restore entries that were already written",
			Why:   "if so, " + halts,
			Fix:   "check the settings of your managed service",
		}}
	case f.Info["aof_enabled"] == "1" && sync != "always":
		return []Finding{{
			Level: Note,
			What:  "a host crash can restore entries that were just written to the database",
			Why:   halts,
			Fix:   acceptEverysec,
			short: "a host crash can restore entries that were just flushed",
		}}
	case f.Info["aof_enabled"] != "0":
		return nil
	case f.snapshotsDisabled():
		return []Finding{{
			Level:    Warning,
			Code:     codeNoPersistence,
			What:     "a Redis restart loses entries that have not been written to the database yet",
			Why:      "flush load can't recover them",
			Fix:      enableAOF,
			Commands: []string{"CONFIG SET appendonly yes"},
		}}
	}

	return []Finding{{
		Level:    Warning,
		Code:     codePersistence,
		What:     "after a crash, the last snapshot restores entries that were already written to the database",
		Why:      halts,
		Fix:      enableAOF,
		Commands: []string{"CONFIG SET appendonly yes"},
	}}
}

func (f *Facts) takeReplicas() (findings []Finding) {
	const why = "a failover could restore entries that were already written, so a worker " +
		"without this permission pauses its take mappings (on some servers, it only warns)"
	const risk = "a failover can restore entries that were already written, which halts the job"
	switch grant := acl.Grant(f.User, []string{"+wait"}); {
	case f.LacksWait && len(f.Replicas) > 0:
		findings = []Finding{{
			Level:    Serious,
			What:     "user " + f.User + " lacks permission to wait for staged batches to replicate",
			Why:      why,
			Fix:      "allow WAIT on every server",
			Commands: []string{grant},
		}}
	case f.LacksWait && f.Info.listsReplicas():
		findings = []Finding{{
			Level: Note,
			What: "user " + f.User + " can't run WAIT, " +
				"which take mappings require as soon as the server has a replica",
			Why:      why,
			Commands: []string{grant},
		}}
	case f.WaitErr == nil: // nothing to report
	case !errors.Is(f.WaitErr, replication.ErrCantWait):
		findings = []Finding{{
			Level: Note,
			What:  "could not test whether a worker can wait for replicas: " + oneLine(f.WaitErr),
			Why:   "if it can't, " + risk,
			Fix:   "resolve the error, then run doctor again",
		}}
	case !f.Info.listsReplicas() || len(f.Replicas) > 0:
		findings = []Finding{{
			Level: Warning,
			Code:  codeNoWait,
			What:  "a worker " + oneLine(f.WaitErr),
			Why:   risk,
			Fix:   "check the replica logs; the server must allow WAIT and list its replicas in INFO",
		}}
	default:
		findings = []Finding{{
			Level: Note,
			What:  "a worker " + oneLine(f.WaitErr),
			Why:   "as soon as the server has a replica, " + risk,
			Fix:   "use a server that allows WAIT and lists its replicas in INFO",
		}}
	}

	for _, r := range f.Replicas {
		if !r.isUpToDate() {
			findings = append(findings, Finding{
				Level: Warning,
				Code:  codeReplicaLag,
				What:  "replica " + r.Address + " may still contain entries that were already consumed",
				Why: "a failover to this replica would restore entries that were already written, " +
					"which halts the job",
				Fix: "check the replica's log",
			})
		}
	}

	return findings
}
