package lockproto

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// AcquireAll atomically acquires several locks, provided that all are free and have no waiters. It runs lua/acquireall.lua.
type AcquireAll struct {
	Count    int
	Lock     func(i int) Acquire // only Keys, Owner, TTL and Label are used
	NotAfter int64
}

// Encode returns the request. ReadAcquireAll reads its reply.
func (a AcquireAll) Encode(s *Scripts) Request {
	n := a.Count
	keys := make([]string, 3*n) // all lock keys, then their wait queues, then their token counters
	args := append(make([]string, 0, 1+3*n), formatInt(a.NotAfter))
	for i := range n {
		l := a.Lock(i)
		keys[i] = l.Keys.Lock()
		keys[n+i] = l.Keys.all[queueKey]
		keys[2*n+i] = l.Keys.all[counterKey]
		args = append(args, l.Owner, string(l.TTL), l.Label)
	}

	return Request{s.acquireAll, s.pause.appendTo(keys), trimRepeats(args, 3)}
}

// An AcquireAllReply is the decoded reply to AcquireAll. If it is neither granted nor refused, the reply was malformed, and
// the request may have acquired the locks.
type AcquireAllReply struct {
	IsGranted bool
	IsRefused bool // no lock was acquired
	HeldIndex int  // the index of a held lock, or -1 if the reply names none

	serverTime int64
	fences     []any // nil if every fencing token equals the server time
}

// ReadAcquireAll reads the reply to an AcquireAll of count locks.
func ReadAcquireAll(reply any, count int) AcquireAllReply {
	r := AcquireAllReply{HeldIndex: -1}
	switch v := reply.(type) {
	case int64: // 0 is a refusal, and -2-i says that lock i is held
		if v < -1 && v >= -1-int64(count) {
			r.HeldIndex = int(-v - 2)
		}

		r.IsRefused = v == 0 || r.HeldIndex >= 0
	case string: // the server time, which is also every lock's fencing token
		r.IsGranted = true
		r.serverTime = script.Number(reply)
	case []any: // the server time, followed by each lock's fencing token
		if len(v) == 1+count {
			_, r.IsGranted = v[0].(string)
			r.serverTime = script.Number(v[0])
			r.fences = v[1:]
		}
	}

	return r
}

// Grant returns the grant of one lock, if IsGranted.
func (r AcquireAllReply) Grant(i int) AcquireReply {
	grant := AcquireReply{Outcome: Granted, Fence: r.serverTime, ServerTime: r.serverTime}
	if r.fences != nil {
		grant.Fence = script.Number(r.fences[i])
	}

	return grant
}

// ReleaseAll deletes each lock whose owner is the only holder and that has no waiters. It runs lua/releaseall.lua.
type ReleaseAll struct {
	Count int
	Lock  func(i int) (keys *Keys, owner string)
}

// Encode returns the request. ReadReleaseAll reads its reply.
func (r ReleaseAll) Encode() Request {
	n := r.Count
	keys := make([]string, 2*n)
	owners := make([]string, n)
	for i := range n {
		k, owner := r.Lock(i)
		keys[i] = k.Lock()
		keys[n+i] = k.all[queueKey]
		owners[i] = owner
	}

	return Request{releaseAllScript, keys, trimRepeats(owners, 1)}
}

// A ReleaseAllReply reports which locks were deleted.
type ReleaseAllReply struct {
	outcomes []any // nil if all were deleted
}

// ReadReleaseAll reads the reply to a ReleaseAll of count locks.
func ReadReleaseAll(reply any, count int) (ReleaseAllReply, error) {
	outcomes, _ := reply.([]any)
	if reply != int64(1) && len(outcomes) != count {
		return ReleaseAllReply{}, unexpected(reply)
	}

	return ReleaseAllReply{outcomes}, nil
}

// IsReleased reports whether lock i was deleted. If not, it needs a separate Release.
func (r ReleaseAllReply) IsReleased(i int) bool {
	return r.outcomes == nil || r.outcomes[i] == int64(1)
}

// trimRepeats drops trailing groups of size arguments that repeat the previous group. The scripts reuse the last group for
// the remaining locks.
func trimRepeats(args []string, size int) []string {
	end := len(args)
	for end >= 2*size && slices.Equal(args[end-2*size:end-size], args[end-size:end]) {
		end -= size
	}

	return args[:end]
}
