package lockproto

import (
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Release releases an owner's lock, or removes the owner from the wait queue. It runs lua/release.lua, or
// lua/release_shared.lua for a sharer.
type Release struct {
	Keys      *Keys
	Owner     string
	UsedFence uint64 // the last fencing token that the owner used, or 0 if Redis already knows it

	// Next atomically queues another owner for the same mutex. It is ignored if its Owner is empty.
	Next Acquire

	// OnlyFence, if not 0, releases a sharer only if it has this fencing token.
	OnlyFence uint64
}

// These are the positions of the arguments of Release that follow ownerArg.
const (
	usedFenceArg = iota + 1
	minReleaseArgs
)

// Encode returns the request. ReadRelease reads its reply, unless AnswersNext returns true for the reply.
func (r Release) Encode(s *Scripts) Request {
	var used string
	if r.UsedFence != 0 {
		used = formatFence(r.UsedFence)
	}

	request := Request{Script: s.Release, Keys: s.pause.appendTo(r.Keys.list())}
	if r.Keys.isSharer() {
		request.Script = s.ReleaseShared
	}

	switch {
	case r.Next.Owner != "":
		own := append(make([]string, 0, minReleaseArgs+maxAcquireArgs), r.Owner, used)
		request.Args = r.Next.appendArgs(own)
	case r.OnlyFence != 0:
		request.Args = []string{r.Owner, used, formatFence(r.OnlyFence)}
	default:
		request.Args = []string{r.Owner, used}
	}

	return request
}

// A ReleaseReply reports whether the owner held the lock.
type ReleaseReply struct {
	IsReleased bool
	ServerTime int64 // 0 if it is released
	HasSharers bool  // sharers hold the lock, so those queued behind this owner may now be admitted
}

// ReadRelease reads the reply to a Release, or to a Transfer that restores a ticket.
func ReadRelease(reply any) (ReleaseReply, error) {
	switch v := reply.(type) {
	case int64:
		return ReleaseReply{IsReleased: v == 1}, nil
	case []any:
		if hasSharers := len(v) == 2 && v[1] == "shared"; hasSharers || len(v) == 1 {
			return ReleaseReply{ServerTime: script.Number(v[0]), HasSharers: hasSharers}, nil
		}
	}

	return ReleaseReply{}, unexpected(reply)
}

// AnswersNext reports whether a Release with a Next has released the lock and has run Next. ReadAcquire then reads the reply.
func AnswersNext(reply any) bool {
	v, _ := reply.([]any)
	return len(v) > 1
}
