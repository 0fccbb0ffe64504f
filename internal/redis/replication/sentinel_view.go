package replication

import (
	"slices"
	"strings"
	"time"
)

// After a write, this file uses the Sentinels' state to decide whether they are replacing the primary (Replace), and
// whether they could promote a replica that lacks the write (Lacking).
//
// Throughout, p is the primary's own report, with HasWrite set on the replicas that have the write. A run ID identifies a
// Redis process, and the s_down flag means that a Sentinel considers a server down.

// A Watched is a Sentinel's record of one server: the reply to SENTINEL MASTER, or an element of the reply to SENTINEL
// REPLICAS or SENTINEL SENTINELS.
type Watched map[string]string

func (w Watched) addr() string          { return w["ip"] + ":" + w["port"] }
func (w Watched) number(f string) int64 { return parseInt(w[f]) }
func (w Watched) time(f string) time.Duration {
	return time.Duration(w.number(f)) * time.Millisecond
}

func (w Watched) hasFlag(flag string) bool {
	return strings.Contains(","+w["flags"]+",", ","+flag+",")
}

func (w Watched) isUp() bool {
	return !w.hasFlag("s_down") && !w.hasFlag("disconnected") && w.time("last-ok-ping-reply") <= maxSilence
}

// CountUp returns the number of servers that respond to the Sentinel.
func CountUp(servers []Watched) (n int) {
	for _, w := range servers {
		if w.isUp() {
			n++
		}
	}

	return n
}

// isCandidate reports whether the Sentinel could promote a replica:
// https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#replica-selection-and-priority
func (w Watched) isCandidate() bool {
	return w.isUp() && w.number("slave-priority") != 0 && w.time("master-link-down-time") <= 10*w.time("down-after-milliseconds")
}

// A View is one Sentinel's state for a primary and its replicas.
type View struct {
	Primary  Watched
	Replicas []Watched
	Peers    []Watched // the other Sentinels

	outdated bool
}

// chosen returns the replica that this Sentinel is promoting, or else the primary. Sentinel sets the "promoted" flag before
// it contacts the replica, and keeps it for minutes if the promotion fails. A replica that received p's write therefore
// doesn't count as promoted yet.
func (v View) chosen(p Primary) Watched {
	for _, w := range v.Replicas {
		if !w.hasFlag("promoted") {
			continue
		}

		if r, _ := p.find(w); !r.HasWrite {
			return w
		}
	}

	return v.Primary
}

// missesHidden reports whether an unlisted replica may lack p's write. Sentinel doesn't list replicas that have
// "replica-announced no", but it counts them and can promote them: https://github.com/redis/redis/blob/7.2/redis.conf,
// "replica-announced"
func (v View) missesHidden(p Primary) bool {
	all := int(v.Primary.number("num-slaves"))
	haveWrite := p.count(func(r Replica) bool { return r.HasWrite })
	return all > len(v.Replicas) && all > haveWrite
}

// mayPromoteHidden reports whether the Sentinel may be promoting a replica that it does not list.
func (v View) mayPromoteHidden(p Primary) bool {
	isPromotingListed := slices.ContainsFunc(v.Replicas, func(w Watched) bool { return w.hasFlag("promoted") })
	return v.Primary.hasFlag("failover_in_progress") && !isPromotingListed && v.missesHidden(p)
}

// lists reports whether the Sentinel lists the server with this run id as a replica.
func (v View) lists(runID string) bool {
	return slices.ContainsFunc(v.Replicas, func(w Watched) bool { return w["runid"] == runID })
}

// sharesProcessWith reports whether two Sentinels know a common server or Sentinel. It compares run IDs, because another
// deployment can reuse names and addresses.
func (v View) sharesProcessWith(other View) bool {
	theirs := other.runIDs()
	return slices.ContainsFunc(v.runIDs(), func(id string) bool { return slices.Contains(theirs, id) })
}

func (v View) runIDs() (ids []string) {
	for _, w := range slices.Concat([]Watched{v.Primary}, v.Replicas, v.Peers) {
		if id := w["runid"]; id != "" {
			ids = append(ids, id)
		}
	}

	return ids
}

// Views contains one View for each Sentinel that responded.
type Views []View

// latest filters out the Sentinels that haven't seen the last failover yet.
func (vs Views) latest() Views {
	var epoch int64
	for _, v := range vs {
		epoch = max(epoch, v.Primary.number("config-epoch"))
	}

	return slices.DeleteFunc(slices.Clone(vs), func(v View) bool { return v.Primary.number("config-epoch") < epoch })
}

// Partial reports whether a healthy Sentinel failed to respond.
func (vs Views) Partial() bool {
	return slices.ContainsFunc(vs, func(v View) bool {
		return v.outdated || CountUp(v.Peers) >= len(vs) // counting this Sentinel, more are up than responded
	})
}

// Outdated returns a copy marked as stale, for use when no Sentinel responds.
func (vs Views) Outdated() Views {
	vs = slices.Clone(vs)
	for i := range vs {
		vs[i].outdated = true
	}

	return vs
}

// Recall fills in a new primary's run ID from earlier views. Sentinel clears it at the end of a failover, and takes up to
// 10 s to fetch it again.
func (vs Views) Recall(earlier Views) {
	for _, e := range earlier {
		for _, w := range append([]Watched{e.Primary}, e.Replicas...) {
			for _, v := range vs {
				if v.Primary["runid"] == "" && v.Primary.addr() == w.addr() {
					v.Primary["runid"] = w["runid"]
				}
			}
		}
	}
}

// isNew reports whether Sentinel is about to learn a replica's run ID. After a failover, it immediately queries all
// replicas, including the old primary.
func (w Watched) isNew() bool { return w["runid"] == "" && w.time("last-ok-ping-reply") < time.Second }

// Replace reports whether the Sentinels have replaced p, or may be replacing it. Servers are compared by run ID, because a
// client may know them by different addresses.
func (vs Views) Replace(p Primary) bool {
	isNamedPrimary, mayBeReplica := false, false
	for _, v := range vs.latest() {
		switch w := v.chosen(p); {
		case v.mayPromoteHidden(p):
			// Once the other replicas are being reconfigured, an unlisted server must be the promoted one.
			if w["failover-state"] != "reconf_slaves" || w["runid"] == p.RunID || v.lists(p.RunID) {
				return true
			}
		case w["runid"] == p.RunID:
			isNamedPrimary = true
		case w.hasFlag("s_down") && !w.hasFlag("promoted"): // this Sentinel may have missed a restart
		case w["runid"] != "", v.lists(p.RunID): // it names another primary, or lists p as a replica
			return true
		case slices.ContainsFunc(v.Replicas, Watched.isNew): // a replica without a run id yet could be p
			mayBeReplica = true
		}
	}

	return mayBeReplica && !isNamedPrimary
}

// Promoted returns the address of the replica that is being promoted to replace p, or "".
func (vs Views) Promoted(p Primary) string {
	for _, v := range vs.latest() {
		if w := v.chosen(p); w.hasFlag("promoted") && w["runid"] != p.RunID {
			return w.addr()
		}
	}

	return ""
}

// AllHaveWrite reports whether every replica known to p or to a Sentinel, dead or alive, has the write. If so, none was
// promoted before the write, so it is safe to use views that predate it.
func (vs Views) AllHaveWrite(p Primary) bool {
	for _, v := range vs.latest() {
		if v.missesHidden(p) {
			return false
		}

		for _, w := range v.Replicas {
			if r, _ := p.find(w); !r.HasWrite {
				return false
			}
		}
	}

	return len(vs) > 0 && !vs.Replace(p) && len(p.Lacking()) == 0
}

// find returns the primary's record of the replica that Sentinel lists as w.
func (p Primary) find(w Watched) (r Replica, connected bool) {
	addr := w.addr()
	for _, one := range p.Replicas {
		if one.Addr == addr && (!connected || one.HasWrite) { // a dead connection may still be listed
			r, connected = one, true
		}
	}

	return r, connected
}

// Lacking returns the addresses of the replicas that could be promoted and are not known to have the write. The views must
// be newer than the write.
//
// urgent is for renewals, which can't wait for Sentinel to mark a replica as down. It skips a replica that is still
// connected, and therefore not promoted, if it is unresponsive or another replica ranks at least as high.
func (vs Views) Lacking(p Primary, urgent bool) (addrs []string) {
	unknown := p
	for _, v := range vs.latest() {
		addrs = append(addrs, v.lacking(p, urgent, vs.Partial())...)
		unknown = v.unknown(unknown)
	}

	return append(addrs, unknown.Lacking()...)
}

// unknown returns p with only those replicas whose addresses the Sentinel does not list.
func (v View) unknown(p Primary) Primary {
	p.Replicas = slices.DeleteFunc(slices.Clone(p.Replicas), func(r Replica) bool {
		return slices.ContainsFunc(v.Replicas, func(w Watched) bool { return w.addr() == r.Addr })
	})

	return p
}

// overduePing is how long a Sentinel's ping must be pending before a renewal treats the replica as unresponsive.
const overduePing = 200 * time.Millisecond

// lacking is Views.Lacking for the replicas that one Sentinel lists. partial is Views.Partial.
func (v View) lacking(p Primary, urgent, partial bool) (addrs []string) {
	// With host names, a Sentinel can list a replica under another address than the primary does, or twice.
	// renamed counts the primary's replicas that the Sentinel does not list by their address, and seen has the run ids
	// that are accounted for.
	renamed, seen := len(v.unknown(p).Replicas), map[string]bool{p.RunID: true}
	for _, w := range v.Replicas {
		if _, connected := p.find(w); connected {
			seen[w["runid"]] = true
		}
	}

	for _, w := range v.Replicas {
		r, connected := p.find(w)
		switch { // the empty cases need no wait
		case r.HasWrite, !w.isCandidate(): // it has the write, or can't be promoted
		case connected && !r.Online: // it is in a full sync, which can take many minutes
		case connected && urgent && (w.time("last-ping-sent") > overduePing || v.prefersAnother(p, w, -1)): // see Lacking; -1 leaves its offset out
		case connected && !r.isLive() && v.prefersAnother(p, w, max(r.Offset, w.number("slave-repl-offset"))): // it is unresponsive, and would not be chosen
		case connected:
			addrs = append(addrs, r.Addr)
		case seen[w["runid"]], !v.misses(p, w, partial): // it is counted already, or needs no wait
		case renamed > 0: // assume that the primary lists it under another address
			renamed, seen[w["runid"]] = renamed-1, true
		default:
			addrs = append(addrs, w.addr())
		}
	}

	return addrs
}

// misses reports whether to wait for a promotion candidate that is not connected to the primary. That depends on its state
// according to the Sentinel:
//
//   - It doesn't replicate from this primary yet, which takes an old primary 10 s or more. Wait only if a Sentinel didn't
//     respond: this state can be 10 s stale, and that Sentinel may have promoted it since.
//   - Its link is up. Wait, because another Sentinel may have just promoted it.
//   - Its link is down. Wait, unless the Sentinel would prefer a replica that has the write.
func (v View) misses(p Primary, w Watched, partial bool) bool {
	switch {
	case w["master-host"]+":"+w["master-port"] != v.chosen(p).addr():
		return partial
	case w["master-link-status"] == "ok":
		return true
	}

	return w.time("master-link-down-time") > 0 && !v.prefersAnother(p, w, w.number("slave-repl-offset"))
}

// prefersAnother reports whether the Sentinel ranks a replica with the write above w, which stays at offset. The lower
// priority number wins, and then the larger offset.
func (v View) prefersAnother(p Primary, w Watched, offset int64) bool {
	return slices.ContainsFunc(v.Replicas, func(other Watched) bool {
		r, _ := p.find(other)
		ahead := w.number("slave-priority") - other.number("slave-priority")
		return r.HasWrite && other.isCandidate() && (ahead > 0 || (ahead == 0 && other.number("slave-repl-offset") > offset))
	})
}
