package doctor

import (
	"cmp"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// checkTopology reports the topology and what a failover can lose.
func checkTopology(f *Facts) []Finding {
	const why = "replication is asynchronous, " +
		"so after a failover a second process can acquire a lock that is still held. " +
		"The first holder detects the loss at its next renewal, within a third of the TTL. " +
		"Until then, only a fencing token check stops its writes"
	const fix = checkTheFence + ", or use a service that preserves all writes during a failover"
	replicas := plural(int64(len(f.Replicas)), "replica", "replicas")
	if !f.Info.listsReplicas() {
		replicas = "an unknown number of replicas"
	}

	switch f.Topology {
	case cli.Sentinel:
		planned := "a planned failover keeps all locks, " +
			"because the lockkeeper binary and Go programs that set Config.Sentinel wait for replication. "
		if len(f.missingFailoverPermissions()) > 0 {
			planned = "a planned failover can lose locks until you resolve the findings of the failover check. "
		}

		return []Finding{{
			Level: Note,
			What: fmt.Sprintf("Sentinel: a primary at %s with %s",
				cmp.Or(primaryOf(f.Sentinels), "an unknown address"), replicas),
			Why: planned + "After a crash, a replica that never received a lock can still be " +
				"promoted, and only a fencing token check stops the first holder's writes",
			Fix: fix,
		}}
	case cli.Cluster:
		return []Finding{{
			Level: Note,
			What:  "Redis Cluster: each lock is stored on one primary",
			Why:   why,
			Fix:   fix,
		}}
	}

	if f.Info["role"] == "" {
		return nil
	}

	return pass("single server with %s", replicas)
}

func withoutReplica(primary string) []Finding {
	return []Finding{{
		Level: Warning,
		Code:  codeNoReplica,
		What:  primary + " has no replica",
		Why:   "if it fails, its locks can't be acquired or renewed until it recovers",
		Fix:   "add a replica",
	}}
}

// The longest time to detect an unresponsive primary, as a multiple of the configured timeout (down-after-milliseconds
// or cluster-node-timeout).
const (
	sentinelDetectionFactor = 2   // a Sentinel pings once per timeout, and at least once a second
	clusterDetectionFactor  = 1.5 // a node pings after half the timeout, then waits a full timeout for the reply
)

const (
	electionTime = 1800 * time.Millisecond // from detection until clients find the new primary
	timeoutStep  = 500 * time.Millisecond  // also the lowest recommended timeout, since a busy server can stall briefly
)

// failoverTime returns the longest time without a primary. detectionFactor is one of the factors above.
func failoverTime(detectionFactor float64, timeout time.Duration) time.Duration {
	return time.Duration(float64(timeout)*detectionFactor) + electionTime
}

// renewalTime returns how long a renewal can take before lockkeeper run gives up the lock. The first third of the TTL
// passes before the renewal starts, and the last third is reserved for stopping the command.
func (f *Facts) renewalTime() time.Duration { return core.RenewInterval(f.TTL) }

// isFailoverSlow reports whether leases can expire before a failover completes.
func (f *Facts) isFailoverSlow(detectionFactor float64, timeout time.Duration) bool {
	return failoverTime(detectionFactor, timeout) > f.renewalTime()
}

// slowFailover returns the finding for a slow failover. It appends the recommended timeout, in milliseconds, to
// command.
func (f *Facts) slowFailover(detectionFactor float64, timeout time.Duration, command string) []Finding {
	finding := Finding{
		Level: Warning,
		Code:  codeSlowFailover,
		What: fmt.Sprintf("a failover can take %s, but a lock with a TTL of %s may have only %s left to be renewed",
			formatDuration(failoverTime(detectionFactor, timeout)), f.TTL, formatDuration(f.renewalTime())),
		Why: "locks can't be acquired or renewed during a failover, so holders lose them",
		Fix: "lower this timeout on every Sentinel or cluster node, or increase the lock TTL",
	}

	best := time.Duration(float64(f.renewalTime()-electionTime) / detectionFactor).Truncate(timeoutStep)
	if best < timeoutStep {
		best = timeoutStep
		minTTL := (3*failoverTime(detectionFactor, best) + time.Second - 1).Truncate(time.Second) // rounded up
		finding.Fix = fmt.Sprintf("increase the lock TTL to at least %s", minTTL)
	}

	if timeout > best {
		finding.Commands = []string{fmt.Sprintf("%s %d", command, best.Milliseconds())}
	}

	return []Finding{finding}
}
