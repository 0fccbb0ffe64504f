package lockproto

import (
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Raise gives an owner's hold a larger fence. Its script is lua/raise.lua. For a sharer, it is a Transfer to the same owner.
type Raise struct {
	Keys       *Keys
	Owner      string
	TTL        Millis // of the lock; the time that the hold has left does not change
	AboveFence uint64
}

// Encode returns the request. ReadRaise reads its reply.
func (r Raise) Encode(s *Scripts) Request {
	if r.Keys.isSharer() {
		return Transfer{Keys: r.Keys, From: r.Owner, To: r.Owner, TTL: r.TTL, AboveFence: r.AboveFence}.Encode(s)
	}
	return Request{s.raise, r.Keys.all[:counterKey+1], []string{r.Owner, formatFence(r.AboveFence)}}
}

// A RaiseReply has the new fence, unless the owner has lost the lock.
type RaiseReply struct {
	IsGone bool
	Fence  uint64
}

// ReadRaise reads the reply to a request. A fence that is not above the request's is an error.
func ReadRaise(reply any, request Raise) (RaiseReply, error) {
	if v, _ := reply.([]any); len(v) == 4 && request.Keys.isSharer() {
		reply = v[1] // of {'slot', fence, us, slot}
	}
	if IsGone(reply) {
		return RaiseReply{IsGone: true}, nil
	}
	fence := script.Number(reply)
	if fence <= 0 || uint64(fence) <= request.AboveFence {
		return RaiseReply{}, unexpected(reply)
	}
	return RaiseReply{Fence: uint64(fence)}, nil
}
