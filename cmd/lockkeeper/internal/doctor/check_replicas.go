package doctor

import (
	"fmt"
	"slices"
)

// maxReplicaLag is the number of seconds after which a silent replica counts as unresponsive. It is the default of
// min-replicas-max-lag.
const maxReplicaLag = 10

func (r Replica) isUnresponsive() bool { return r.Lag > maxReplicaLag }

func (r Replica) isUpToDate() bool { return r.State == "online" && !r.isUnresponsive() }

// checkReplicas reports lagging replicas, and whether a primary that has lost its replicas keeps accepting writes.
func checkReplicas(f *Facts) []Finding {
	const failoverRisk = "a failover to a lagging replica can lose locks while their holders are still working"
	if !f.Info.mayBePrimary() {
		return nil
	}

	if !f.Info.listsReplicas() {
		return []Finding{{
			Level: Note,
			What:  "the server does not list its replicas",
			Why:   failoverRisk,
			Fix:   "monitor replication with your provider's tools",
		}}
	}

	findings := slices.Concat(f.laggingReplicas(), f.checkMinReplicas())
	switch {
	case len(findings) > 0:
		return findings
	case len(f.Replicas) == 0:
		return pass("no replicas")
	case f.Replicas[0].Lag < 0:
		return []Finding{{
			Level: Note,
			What:  "the server does not report replication lag",
			Why:   failoverRisk,
			Fix:   "monitor replication with the server's own tools",
		}}
	}

	return pass("%s, up to date", plural(int64(len(f.Replicas)), "replica", "replicas"))
}

func (f *Facts) laggingReplicas() []Finding {
	var findings []Finding
	for _, r := range f.Replicas {
		if r.isUpToDate() {
			continue
		}

		what := fmt.Sprintf("replica %s is not up to date (%s)", r.Address, r.State)
		if r.isUnresponsive() {
			what = fmt.Sprintf("replica %s has not responded for %d s", r.Address, r.Lag)
		}

		findings = append(findings, Finding{
			Level: Warning,
			Code:  codeReplicaLag,
			What:  what,
			Why:   "a failover to this replica can lose locks while their holders are still working",
			Fix:   "check the replica's log",
		})
	}

	return findings
}

// checkMinReplicas reports a min-replicas-to-write that blocks all writes, or that allows a split brain.
func (f *Facts) checkMinReplicas() []Finding {
	required, isKnown := f.setting("min-replicas-to-write")
	major := f.Info.major()
	scriptsIgnoreSetting := major > 0 && major < 7
	if !isKnown || scriptsIgnoreSetting {
		return nil
	}

	good := f.countGoodReplicas()
	if good < required {
		return []Finding{{
			Level: Serious,
			What: fmt.Sprintf("Redis is rejecting all writes: it requires %s but has %d (NOREPLICAS)",
				plural(required, "replica", "replicas"), good),
			Why: "locks can't be acquired or renewed",
			Fix: "bring the replicas back online. If this primary is only cut off from them, a failover discards " +
				"whatever it accepts, so lower min-replicas-to-write only if they are stopped or removed",
		}}
	}

	stopsWhenIsolated := f.Info["cluster_enabled"] == "1" // after cluster-node-timeout
	if required != 0 || len(f.Replicas) == 0 || stopsWhenIsolated {
		return nil
	}

	finding := Finding{
		Level: Warning,
		Code:  codeMinReplicas,
		What:  "a primary that is cut off from its replicas still grants locks (min-replicas-to-write 0)",
		Why: "once a replica is promoted, " +
			"both servers can grant the same lock for as long as the old primary has clients",
	}
	if good < 2 {
		finding.Fix = checkTheFence + " and accept this warning, or add a second replica first. " +
			"With only one in sync, the setting blocks the writes of every application while either server is down, " +
			"even after a failover"
		return []Finding{finding}
	}

	commands := []string{"CONFIG SET min-replicas-to-write 1"}
	if lag, _ := f.setting("min-replicas-max-lag"); lag == 0 { // 0 disables both; a failover pause may rely on any other
		commands = append(commands, fmt.Sprint("CONFIG SET min-replicas-max-lag ", maxReplicaLag))
	}

	finding.Fix = "with this setting, a primary rejects the writes of every application while it has no replica. " +
		"If that is acceptable, apply it on every server, because any of them can become the primary"
	finding.Commands = commands
	return []Finding{finding}
}

// countGoodReplicas returns the number that Redis compares with min-replicas-to-write, or an estimate if INFO omits it.
func (f *Facts) countGoodReplicas() int64 {
	if good, isKnown := f.Info.number("min_slaves_good_slaves"); isKnown {
		return good
	}

	var good int64
	for _, r := range f.Replicas {
		if r.isUpToDate() {
			good++
		}
	}

	return good
}
