package doctor

import (
	"cmp"
	"fmt"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

// checkTopology reports the topology and what a failover can lose.
func checkTopology(f *Facts) []Finding {
	const why = "replication is asynchronous, " +
		"so after a failover a second process can acquire a lock that is still held. " +
		"The first holder detects the loss at its next renewal, within a third of the TTL. " +
		"Until then, only a fencing token check stops its writes"
	const failoverLosesLocks = "a failover can lose a lock, so check fencing tokens"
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
			Fix:   fix,
			short: failoverLosesLocks,
		}}
	case cli.Cluster:
		return []Finding{{
			Level: Note,
			What:  "Redis Cluster: each lock is stored on one primary",
			Why:   why,
			Fix:   fix,
			short: failoverLosesLocks,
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
