package core

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Primary is what a server says of itself and its replicas.
type Primary struct {
	RunID    string // of its process
	DataID   string // changes when it is promoted, and when its first replica connects
	Offset   int64  // the end of its stream of writes
	Replicas []Replica
}

// A Replica is one that is connected to the primary.
type Replica struct {
	Addr     string
	Online   bool          // it has finished its first copy
	Offset   int64         // how much of the stream it has acknowledged
	Lag      time.Duration // since its last acknowledgement, in whole seconds; it sends one each second
	HasWrite bool
}

// maxSilence is how long a replica can be silent before it counts as dead. A Sentinel promotes none
// that has not answered it for so long, whatever its down-after-milliseconds are.
const maxSilence = 5 * time.Second

func (r Replica) isLive() bool { return r.Online && r.Lag <= maxSilence }

// ParsePrimary reads the reply of INFO replication.
func ParsePrimary(runID, info string) Primary {
	p := Primary{RunID: runID}
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		switch {
		case name == "master_replid":
			p.DataID = value
		case name == "master_repl_offset":
			p.Offset = parseInt(value)
		case strings.HasPrefix(name, "slave") && strings.Contains(value, "state="):
			f := make(map[string]string)
			for pair := range strings.SplitSeq(value, ",") {
				k, v, _ := strings.Cut(pair, "=")
				f[k] = v
			}
			p.Replicas = append(p.Replicas, Replica{
				Addr: f["ip"] + ":" + f["port"], Online: f["state"] == "online",
				Offset: parseInt(f["offset"]), Lag: time.Duration(parseInt(f["lag"])) * time.Second,
			})
		}
	}
	for i, r := range p.Replicas {
		p.Replicas[i].Online = r.Online && (r.Offset > 0 || p.Offset < youngStream)
	}
	return p
}

// A replica that still loads its first copy is listed as online, with the offset 0. That can take
// minutes. Only in a stream that is shorter than youngStream, a working replica may have this offset.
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

// AfterWait returns p with the result of WAIT. That is a number without names, so it proves something
// only if it covers all replicas.
func (p Primary) AfterWait(have int) Primary {
	all := have >= p.count(func(r Replica) bool { return r.Online })
	return p.marked(func(r Replica) bool { return all && r.Online })
}

// selectBytes is more than the SELECT that may precede a write in the stream.
const selectBytes = 32

// After returns p with the replicas marked that have a script's writes. before is what the server said
// as the script began. A replica applies the writes of a script in one step, so it has all of them if
// it is past their beginning. same is false if p is another server, or may have other data.
func (p Primary) After(before Primary) (marked Primary, same bool) {
	past := min(before.Offset+selectBytes, p.Offset)
	same = p.RunID == before.RunID && (p.DataID == before.DataID || len(before.Replicas) == 0)
	return p.marked(func(r Replica) bool { return r.Online && r.Offset >= past }), same
}

func (p Primary) marked(has func(Replica) bool) Primary {
	p.Replicas = slices.Clone(p.Replicas)
	for i, r := range p.Replicas {
		p.Replicas[i].HasWrite = has(r)
	}
	return p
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
