package lockproto

import (
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Raise issues a higher fencing token to a holder. It runs lua/raise.lua, or for a sharer, a Transfer to the same owner.
type Raise struct {
	Keys       *Keys
	Owner      string
	TTL        Millis // the lock's configured TTL; the remaining TTL doesn't change
	AboveFence uint64
}

// Encode returns the request. ReadRaise reads its reply.
func (r Raise) Encode(s *Scripts) Request {
	if r.Keys.isSharer() {
		return Transfer{Keys: r.Keys, From: r.Owner, To: r.Owner, TTL: r.TTL, AboveFence: r.AboveFence}.Encode(s)
	}

	return Request{s.raise, r.Keys.all[:counterKey+1], []string{r.Owner, formatFence(r.AboveFence)}}
}

// A RaiseReply contains the new fencing token, unless the owner has lost the lock.
type RaiseReply struct {
	IsGone bool
	Fence  uint64
}

// ReadRaise reads the reply to a Raise. It returns an error unless the new token exceeds request.AboveFence.
func ReadRaise(reply any, request Raise) (RaiseReply, error) {
	if v, _ := reply.([]any); len(v) == 4 && request.Keys.isSharer() {
		reply = v[1] // the token in {'slot', token, now, slot}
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
