package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
)

// A SentinelView is what one Sentinel reports about the primary.
type SentinelView struct {
	Address   string
	Err       error  // set if the Sentinel is unresponsive or rejects the query
	Primary   string // address
	Others    int    // number of other Sentinels that it knows
	Quorum    int    // number of Sentinels that must agree that the primary is down
	DownAfter time.Duration
	NoQuorum  error // why a failover is currently impossible, or nil

	HidesReplicas bool // the user lacks a permission that lockkeeper.Config.Sentinel requires

	Watched replication.View // the primary and its replicas
}

// primaryOf returns the primary's address according to the first Sentinel that responded, or "".
func primaryOf(views []SentinelView) string {
	for _, v := range views {
		if v.Err == nil {
			return v.Primary
		}
	}

	return ""
}

// checkTopology reports the topology and what a failover can lose.
func checkTopology(f *Facts) []Finding {
	const why = "replication is asynchronous, so after a failover a second process can acquire a lock that is still held. The first " +
		"holder detects the loss at its next renewal, within a third of the TTL. Until then, only a fencing token check stops its writes"
	const fix = checkTheFence + ", or use a service that preserves all writes during a failover"
	replicas := plural(int64(len(f.Replicas)), "replica", "replicas")
	if !f.Info.listsReplicas() {
		replicas = "an unknown number of replicas"
	}

	switch f.Topology {
	case cli.Sentinel:
		planned := "a planned failover keeps all locks, because the lockkeeper binary and Go programs that set Config.Sentinel wait for replication. "
		if len(f.missingFailoverPermissions()) > 0 {
			planned = "a planned failover can lose locks until you resolve the findings of the failover check. "
		}

		return problem(Note, fmt.Sprintf("Sentinel: a primary at %s with %s", cmp.Or(primaryOf(f.Sentinels), "an unknown address"), replicas),
			planned+"After a crash, a replica that never received a lock can still be "+
				"promoted, and only a fencing token check stops the first holder's writes", fix)
	case cli.Cluster:
		return problem(Note, "Redis Cluster: each lock is stored on one primary", why, fix)
	}

	if f.Info["role"] == "" {
		return nil
	}

	return pass("single server with %s", replicas)
}

func withoutReplica(primary string) []Finding {
	return warning(codeNoReplica, primary+" has no replica", "if it fails, its locks can't be acquired or renewed until it recovers", "add a replica")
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
	what := fmt.Sprintf("a failover can take %s, but a lock with a TTL of %s may have only %s left to be renewed",
		formatDuration(failoverTime(detectionFactor, timeout)), f.TTL, formatDuration(f.renewalTime()))
	const why = "locks can't be acquired or renewed during a failover, so holders lose them"
	fix := "lower this timeout on every Sentinel or cluster node, or increase the lock TTL"
	best := time.Duration(float64(f.renewalTime()-electionTime) / detectionFactor).Truncate(timeoutStep)
	if best < timeoutStep {
		best = timeoutStep
		fix = fmt.Sprintf("increase the lock TTL to at least %s", (3*failoverTime(detectionFactor, best) + time.Second - 1).Truncate(time.Second))
	}

	if timeout <= best {
		return warning(codeSlowFailover, what, why, fix)
	}

	return warning(codeSlowFailover, what, why, fix, fmt.Sprint(command, " ", best.Milliseconds()))
}

// checkSentinels checks whether the Sentinels can perform a failover, and how quickly.
func checkSentinels(f *Facts) []Finding {
	var findings []Finding
	add := func(code Code, what, why, fix string) { findings = append(findings, warning(code, what, why, fix)...) }
	var slowest SentinelView
	var noQuorum []string // addresses of Sentinels that can't reach a quorum
	var reason error
	responses, others := 0, 0
	for _, v := range f.Sentinels {
		var refusal redis.Error
		switch {
		case errors.As(v.Err, &refusal):
			findings = append(findings, problem(Note, fmt.Sprintf("the Sentinel at %s rejected a query about the primary: %s", v.Address, refusal), "doctor can't check whether a failover is possible",
				"use a Sentinel user with these permissions", f.grantAtSentinels("+sentinel|master +sentinel|ckquorum"))...)
			continue
		case v.Err != nil:
			add(codeSentinelDown, fmt.Sprintf("the Sentinel at %s is not responding: %s", v.Address, oneLine(v.Err)), "a failover requires a majority of the Sentinels", "start the Sentinel, or remove it from the URL")
			continue
		case v.Primary != primaryOf(f.Sentinels):
			add(codeSentinelSplit, fmt.Sprintf("the Sentinel at %s reports %s as the primary, but another reports %s", v.Address, v.Primary, primaryOf(f.Sentinels)),
				"clients that use different Sentinels can acquire the same lock", "wait for the failover to finish; if the Sentinels still disagree, check their logs")
		case v.NoQuorum != nil:
			noQuorum = append(noQuorum, v.Address)
			reason = v.NoQuorum
		case v.Others < 2:
			add(codeFewSentinels, fmt.Sprintf("the primary is monitored by only %s", plural(int64(v.Others+1), "Sentinel", "Sentinels")), "if one Sentinel fails, too few remain to perform a failover", "run three Sentinels on hosts that fail independently")
		}

		responses, others = responses+1, max(others, v.Others)
		if v.DownAfter > slowest.DownAfter {
			slowest = v
		}
	}

	if reason != nil {
		fix := "start the missing Sentinels"
		if responses == len(f.Sentinels) && responses > others {
			fix = "the Sentinels can't reach each other; check sentinel-pass and the network between them"
		}

		add(codeNoQuorum, fmt.Sprintf("failover is not possible: %s (%s)", oneLine(reason), strings.Join(noQuorum, ", ")), "if the primary fails, locks can't be acquired or renewed until it recovers", fix)
	}

	if unlinked := f.findDisconnectedReplicas(); len(unlinked) > 0 {
		findings = append(findings, unlinked...)
	} else if f.Info.listsReplicas() && len(f.Replicas) == 0 {
		findings = append(findings, withoutReplica("the primary")...)
	}

	if responses > 0 && f.isFailoverSlow(sentinelDetectionFactor, slowest.DownAfter) {
		findings = append(findings, f.slowFailover(sentinelDetectionFactor, slowest.DownAfter, "SENTINEL SET "+f.Primary+" down-after-milliseconds")...)
	}

	if findings == nil {
		return pass("%s can perform a failover", plural(int64(others+1), "Sentinel", "Sentinels"))
	}

	return findings
}

// findDisconnectedReplicas reports replicas that an acquisition would still wait for after all connected ones
// acknowledge it.
func (f *Facts) findDisconnectedReplicas() (findings []Finding) {
	primary := replication.Primary{RunID: f.Info["run_id"]}
	for _, r := range f.Replicas {
		addr := strings.NewReplacer("[", "", "]", "").Replace(r.Address) // package replication omits IPv6 brackets
		primary.Replicas = append(primary.Replicas, replication.Replica{Addr: addr, Online: r.State == "online", HasWrite: r.State == "online"})
	}

	var views replication.Views
	for _, v := range f.Sentinels {
		views = append(views, v.Watched)
	}

	if f.Info["role"] != "master" || !f.Info.listsReplicas() || views.Replace(primary) {
		return nil
	}

	for _, addr := range slices.Compact(slices.Sorted(slices.Values(views.Lacking(primary, false)))) {
		findings = append(findings, problem(Serious, "the replica at "+addr+" is disconnected from the primary, but the Sentinels could still promote it",
			"lock acquisitions and renewals wait for this replica, so all work that needs a lock stops",
			"restore replication (the replica's log shows the cause), or set replica-priority 0 on the replica")...)
	}

	return findings
}
