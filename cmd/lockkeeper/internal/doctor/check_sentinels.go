package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
)

// A SentinelView is what one Sentinel reports about the primary.
type SentinelView struct {
	Address   string
	Err       error  // set if the Sentinel is unresponsive or rejects the query
	Primary   string // address
	Others    int    // number of other Sentinels that it knows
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

// checkSentinels checks whether the Sentinels can perform a failover, and how quickly.
func checkSentinels(f *Facts) []Finding {
	var findings []Finding
	var responding []SentinelView
	var timeouts []time.Duration
	monitors := 1 // the number of Sentinels that monitor the primary
	for _, v := range f.Sentinels {
		findings = append(findings, f.checkSentinelView(v)...)
		if v.Err == nil {
			responding = append(responding, v)
			timeouts = append(timeouts, v.DownAfter)
			monitors = max(monitors, v.Others+1)
		}
	}

	findings = append(findings, f.checkQuorum(responding, monitors)...)
	if disconnected := f.findDisconnectedReplicas(); len(disconnected) > 0 {
		findings = append(findings, disconnected...)
	} else if f.hasNoReplica() {
		findings = append(findings, withoutReplica("the primary")...)
	}

	if len(responding) > 0 {
		findings = append(findings, checkPriorities(responding[0].Watched.Replicas)...)
		findings = append(findings, f.checkSlowFailover(sentinelDetector, slices.Max(timeouts))...)
		findings = append(findings, f.checkHastyFailover(sentinelDetector, slices.Min(timeouts))...)
	}

	if len(findings) == 0 {
		return pass("%s can perform a failover", plural(int64(monitors), "Sentinel", "Sentinels"))
	}

	return findings
}

// checkSentinelView reports a problem with one Sentinel. It leaves a missing quorum to checkQuorum.
func (f *Facts) checkSentinelView(v SentinelView) []Finding {
	var refusal redis.Error
	switch primary := primaryOf(f.Sentinels); {
	case errors.As(v.Err, &refusal):
		return []Finding{{
			Level:    Note,
			What:     fmt.Sprintf("the Sentinel at %s rejected a query about the primary: %s", v.Address, refusal),
			Why:      "doctor can't check whether a failover is possible",
			Fix:      "use a Sentinel user with these permissions",
			Commands: []string{f.grantAtSentinels("+sentinel|master +sentinel|ckquorum")},
		}}
	case v.Err != nil:
		return []Finding{{
			Level: Warning,
			Code:  codeSentinelDown,
			What:  fmt.Sprintf("the Sentinel at %s is not responding: %s", v.Address, oneLine(v.Err)),
			Why:   "a failover requires a majority of the Sentinels",
			Fix:   "start the Sentinel, or remove it from the URL",
		}}
	case v.Primary != primary:
		return []Finding{{
			Level: Warning,
			Code:  codeSentinelSplit,
			What: fmt.Sprintf("the Sentinel at %s reports %s as the primary, but another reports %s",
				v.Address, v.Primary, primary),
			Why: "clients that use different Sentinels can acquire the same lock",
			Fix: "wait for the failover to finish; if the Sentinels still disagree, check their logs",
		}}
	case v.NoQuorum == nil && v.Others < 2:
		return []Finding{{
			Level: Warning,
			Code:  codeFewSentinels,
			What:  "the primary is monitored by only " + plural(int64(v.Others+1), "Sentinel", "Sentinels"),
			Why:   "if one Sentinel fails, too few remain to perform a failover",
			Fix:   "run three Sentinels on hosts that fail independently",
		}}
	}

	return nil
}

// checkQuorum returns one finding for all Sentinels that agree on the primary but can't reach a quorum.
func (f *Facts) checkQuorum(responding []SentinelView, monitors int) []Finding {
	var addresses []string
	var reason error
	for _, v := range responding {
		if v.NoQuorum != nil && v.Primary == primaryOf(f.Sentinels) {
			addresses = append(addresses, v.Address)
			reason = v.NoQuorum
		}
	}

	if reason == nil {
		return nil
	}

	fix := "start the missing Sentinels"
	areAllRunning := len(responding) == len(f.Sentinels) && len(responding) >= monitors
	if areAllRunning {
		fix = "the Sentinels can't reach each other; check sentinel-pass and the network between them"
	}

	return []Finding{{
		Level: Warning,
		Code:  codeNoQuorum,
		What:  fmt.Sprintf("failover is not possible: %s (%s)", oneLine(reason), strings.Join(addresses, ", ")),
		Why:   "if the primary fails, locks can't be acquired or renewed until it recovers",
		Fix:   fix,
	}}
}

// checkPriorities reports that the Sentinels may promote none of the replicas.
func checkPriorities(replicas []replication.Watched) []Finding {
	mayBePromoted := func(replica replication.Watched) bool { return replica["slave-priority"] != "0" }
	if len(replicas) == 0 || slices.ContainsFunc(replicas, mayBePromoted) {
		return nil
	}

	return []Finding{{
		Level: Note,
		What:  "failover is not possible, because every replica has replica-priority 0",
		Why:   "if the primary fails, locks can't be acquired or renewed until it recovers",
		Fix:   "unless that is intended, restore the priority of a replica that is in sync",
	}}
}

// findDisconnectedReplicas reports replicas that an acquisition would still wait for after all connected ones
// acknowledge it.
func (f *Facts) findDisconnectedReplicas() (findings []Finding) {
	primary := replication.Primary{RunID: f.Info["run_id"]}
	for _, r := range f.Replicas {
		addr := strings.NewReplacer("[", "", "]", "").Replace(r.Address) // package replication omits IPv6 brackets
		online := r.State == "online"
		primary.Replicas = append(primary.Replicas, replication.Replica{Addr: addr, Online: online, HasWrite: online})
	}

	var views replication.Views
	for _, v := range f.Sentinels {
		views = append(views, v.Watched)
	}

	if f.Info["role"] != "master" || !f.Info.listsReplicas() || views.Replace(primary) {
		return nil
	}

	for _, addr := range slices.Compact(slices.Sorted(slices.Values(views.Lacking(primary, false)))) {
		findings = append(findings, Finding{
			Level: Serious,
			What: "the replica at " + addr + " is disconnected from the primary, " +
				"but the Sentinels could still promote it",
			Why: "lock acquisitions and renewals wait for this replica, so all work that needs a lock stops",
			Fix: "restore replication (the replica's log shows the cause). " +
				"The Sentinels never promote a replica with replica-priority 0, " +
				"so if you set that to unblock the locks, undo it after the repair",
		})
	}

	return findings
}
