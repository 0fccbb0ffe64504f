package lockproto

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Renew extends holds to at least their TTL from now. It runs lua/renew.lua, or lua/renew_shared.lua for sharers, so one
// request can't mix the two. The zero value is an empty request.
type Renew struct{ request Request }

// NewRenew returns a request with room for count mutexes.
func NewRenew(count int) Renew {
	return Renew{Request{Keys: make([]string, 0, count), Args: make([]string, 0, 2*count)}}
}

// Add adds a hold.
func (r *Renew) Add(h Hold, ttl Millis) {
	keys := r.request.Keys
	args := r.request.Args
	if h.Keys.isSharer() {
		r.request = Request{renewSharedScript, h.Keys.appendHoldKeys(keys), append(args, h.encode(), string(ttl))}
	} else {
		r.request = Request{renewScript, append(keys, h.Keys.Lock()), append(args, h.valuePrefix(), string(ttl))}
	}
}

// Encode returns the request. ReadRenew reads its reply.
func (r *Renew) Encode() Request { return r.request }

// PackRenewals combines the arguments of several Renew requests that have the same script.
func PackRenewals(requests [][]string) []string { return slices.Concat(requests...) }

// IsForOneSharer reports whether the request renews exactly one sharer.
func (r *Renew) IsForOneSharer() bool {
	return r.request.Script == renewSharedScript && len(r.request.Args) == 2
}

// SendKeyByKey renews one sharer during a slot migration, when Redis Cluster rejects multi-key requests. It calls send for
// each step of lua/renew_shared_by_key.lua, and returns a reply for ReadRenew. IsForOneSharer must be true.
func (r *Renew) SendKeyByKey(send func(Request) (any, error)) (any, error) {
	lock := r.request.Keys[0]
	ends := r.request.Keys[1]
	holders := r.request.Keys[2]
	runStep := func(step, key string, group ...string) (any, error) {
		return send(Request{renewSharedByKeyScript, []string{key}, slices.Concat([]string{step}, r.request.Args, group)})
	}
	reply, err := runStep("find", lock)
	if group := script.Texts(reply); len(group) == 2 { // the lock has several holders, so three keys need the renewal
		for _, next := range []struct{ step, key string }{{"ends", ends}, {"holders", holders}, {"lock", lock}} {
			reply, err = runStep(next.step, next.key, group...)
			if reply != int64(1) {
				break
			}
		}
	}

	return []any{reply}, err
}

// IsAllRenewed reports whether reply is the short form, which means that every hold was renewed.
func IsAllRenewed(reply any) bool { return script.Number(reply) == 1 }

// IsRenewed reports whether one hold was renewed, given the reply to its Renew, or its element of a batch's reply.
func IsRenewed(reply any) bool {
	if list, _ := reply.([]any); len(list) == 1 {
		reply = list[0]
	}

	result := script.Number(reply)
	return result == 1 || result == 2
}

// ReadRenew reads the reply to a Renew of n holds. Only an explicit 0 is a loss.
func ReadRenew(reply any, n int) ([]core.Outcome, error) {
	if reply == int64(1) {
		return slices.Repeat([]core.Outcome{core.Renewed}, n), nil
	}

	v, ok := reply.([]any)
	if !ok || len(v) != n {
		return nil, unexpected(reply)
	}

	outcomes := make([]core.Outcome, n)
	for i, one := range v {
		switch one {
		case int64(0):
			outcomes[i] = core.NotOurs
		case int64(1):
			outcomes[i] = core.Renewed
		case int64(2):
			outcomes[i] = core.Overlong
		default:
			return nil, unexpected(reply)
		}
	}

	return outcomes, nil
}
