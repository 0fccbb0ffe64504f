package replication

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Primary is a primary's replication state, as reported by INFO.
type Primary struct {
	RunID    string // run_id, which identifies the process
	ReplID   string // master_replid, which changes on promotion and when the first replica connects
	Offset   int64  // master_repl_offset, the end of the replication stream
	Replicas []Replica

	// LacksOffsets means that the server reports neither the offset nor the lag of its replicas. The count from WAIT is
	// then the only evidence that they have a write.
	LacksOffsets bool

	HidesReplicas bool // the server doesn't even report its replica count
}

// A Replica is a replica that is connected to the primary.
type Replica struct {
	Addr     string
	Online   bool          // it has completed its initial sync
	Offset   int64         // the replication offset that it has acknowledged
	Lag      time.Duration // since its last acknowledgement, in whole seconds; it sends one each second
	HasWrite bool
}

// maxSilence is how long a replica can be unresponsive before it is considered dead. Sentinel doesn't promote such a
// replica, regardless of down-after-milliseconds.
const maxSilence = 5 * time.Second

func (r Replica) isLive() bool { return r.Online && r.Lag <= maxSilence }

// ParsePrimary parses the output of INFO replication when called from a script.
func ParsePrimary(runID, info string) Primary {
	p := parseReplication(info)
	p.RunID = runID
	if p.LacksOffsets {
		return p.withoutOffsets()
	}

	for i, r := range p.Replicas {
		hasLoadedCopy := r.Offset > 0 || p.Offset < youngStream
		p.Replicas[i].Online = r.Online && hasLoadedCopy
	}

	return p
}

// ParsePlainPrimary parses the output of a standalone INFO replication. It discards the offsets, which are unrelated to a
// script's writes, and which a managed service's proxy may fake.
func ParsePlainPrimary(info string) Primary { return parseReplication(info).withoutOffsets() }

func parseReplication(info string) (p Primary) {
	connected, hasOffset, isCluster := -1, false, false // -1: INFO has no count of replicas
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		switch {
		case name == "master_replid":
			p.ReplID = value
		case name == "master_repl_offset":
			p.Offset, hasOffset = parseInt(value), true
		case name == "connected_slaves":
			connected = int(parseInt(value))
		case name == "cluster_enabled":
			isCluster = value == "1"
		case strings.HasPrefix(name, "slave") && strings.Contains(value, "state="):
			p.Replicas = append(p.Replicas, parseReplica(value))
			p.LacksOffsets = p.LacksOffsets || !strings.Contains(value, "offset=")
		}
	}

	switch {
	case len(p.Replicas) > 0:
		p.LacksOffsets = p.LacksOffsets || !hasOffset
	case connected < 0:
		p.HidesReplicas = true
	case connected > 0 && !(isCluster && hasOffset):
		// The server counts replicas but lists none, so a managed service is hiding them. The exception is a Cluster node
		// that reports its offset, whose count includes slot migration connections.
		p.LacksOffsets = true
		p.Replicas = slices.Repeat([]Replica{{Addr: "without an address", Online: true}}, connected)
	}

	return p
}

func parseReplica(line string) Replica {
	line = "," + line // so that a comma precedes every name
	field := func(name string) string {
		_, rest, _ := strings.Cut(line, ","+name+"=")
		value, _, _ := strings.Cut(rest, ",")
		return value
	}
	return Replica{
		Addr: field("ip") + ":" + field("port"), Online: IsOnline(field("state")),
		Offset: parseInt(field("offset")), Lag: time.Duration(parseInt(field("lag"))) * time.Second,
	}
}

// IsOnline reports whether a replica in this state has completed its initial sync. Dragonfly reports "stable_sync".
func IsOnline(state string) bool { return state == "online" || state == "stable_sync" }

// withoutOffsets clears the offsets, and also the lags, which Dragonfly measures in journal entries.
func (p Primary) withoutOffsets() Primary {
	p.LacksOffsets, p.Offset = true, 0
	for i := range p.Replicas {
		p.Replicas[i].Offset, p.Replicas[i].Lag = 0, 0
	}

	return p
}

// A replica that is still loading its initial snapshot, which can take minutes, is listed as online with offset 0. A
// working replica can have that offset only while the replication stream is shorter than youngStream.
const youngStream = 1 << 16

func parseInt(digits string) int64 {
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n
}

// count returns the number of replicas for which is returns true.
func (p Primary) count(is func(Replica) bool) (n int) {
	for _, r := range p.Replicas {
		if is(r) {
			n++
		}
	}

	return n
}

// Live returns how many replicas can be expected to acknowledge a write.
func (p Primary) Live() int { return p.count(Replica.isLive) }

// AfterWait returns p updated with the result of WAIT. WAIT doesn't say which replicas acknowledged, so its count is
// conclusive only if it covers all of them.
func (p Primary) AfterWait(have int) Primary {
	all := have >= p.count(func(r Replica) bool { return r.Online })
	return p.marked(func(r Replica) bool { return all && r.Online })
}

// selectBytes is an upper bound on the size of the SELECT that may precede a write in the replication stream.
const selectBytes = 32

// After returns p with HasWrite set on the replicas that have a script's writes. before is the state when the script
// started. A replica applies a script's writes atomically, so it has all of them once its offset is past their start. same
// is false if p is a different server, or may have a different data set.
func (p Primary) After(before Primary) (marked Primary, same bool) {
	past := min(before.Offset+selectBytes, p.Offset)                                           // past the start of the writes, or the end of the stream
	same = p.RunID == before.RunID && (p.ReplID == before.ReplID || len(before.Replicas) == 0) // a first replica changes the ReplID too
	if p.LacksOffsets {                                                                        // HasWrite was set by a WAIT after a later write
		return p, same
	}

	return p.marked(func(r Replica) bool { return r.Online && r.Offset >= past }), same
}

// marked returns a copy of p with each replica's HasWrite set by has.
func (p Primary) marked(has func(Replica) bool) Primary {
	p.Replicas = slices.Clone(p.Replicas)
	for i, r := range p.Replicas {
		p.Replicas[i].HasWrite = has(r)
	}

	return p
}

// IsUnconfirmed reports whether to give up on a server without offsets, because WAIT has missed a replica for longer than
// maxSilence.
func (p Primary) IsUnconfirmed(waited time.Duration) bool {
	return p.LacksOffsets && waited > maxSilence && len(p.Lacking()) > 0
}

// Lacking returns the addresses of the live replicas that are not known to have the write.
func (p Primary) Lacking() (addrs []string) {
	for _, r := range p.Replicas {
		if r.isLive() && !r.HasWrite {
			addrs = append(addrs, r.Addr)
		}
	}

	return addrs
}
