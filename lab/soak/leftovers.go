package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// checkTTLs writes down keys that would stay for ever if their owners died now.
func (r *round) checkTTLs(ctx context.Context) error {
	all, err := r.redis.keys(ctx)
	if err != nil {
		return fmt.Errorf("list the keys: %w", err)
	}

	for _, key := range all {
		if strings.HasSuffix(key, serverSuffix) || strings.HasSuffix(key, logSuffix) {
			continue
		}

		if reply, err := r.redis.do(ctx, "PTTL", key); err == nil && reply == int64(noTTL) {
			r.journal.write(event{What: keys, Text: key + ", without a TTL"})
		}
	}

	return nil
}

// Answers of PTTL that are no time.
const (
	noTTL = -1
	noKey = -2
)

// heldBy returns a lock that a worker still holds, by the label of the hold.
func (r *round) heldBy(ctx context.Context, worker string) string {
	for _, lock := range r.Locks {
		for _, hold := range r.liveHolds(ctx, lock) {
			if strings.Contains(hold, worker) {
				return fmt.Sprintf("%s of %s (%s)", lock.Name, worker, hold)
			}
		}
	}

	return ""
}

// liveHolds returns owner and label of the holds of a lock that live for longer than the margin,
// without tickets. If a body of Do outlives its lease, which Close has ended, the key is left to its
// TTL. That is no longer than the margin by then.
func (r *round) liveHolds(ctx context.Context, lock lockSpec) (holds []string) {
	const script = `
local value, spare = redis.call('GET', KEYS[1]) or '', redis.call('PTTL', KEYS[1]) - ARGV[1]
if string.sub(value, 1, 5) ~= 'lk1:*' then
  return spare > 0 and {value} or {}
end
local out, all = {}, redis.call('HGETALL', KEYS[2])
for i = 1, #all, 2 do
  if string.match(value, '%d+$') - string.match(all[i + 1], '^%d+') < spare then
    out[#out + 1] = 'lk1:' .. all[i] .. ':' .. all[i + 1]
  end
end
return out`
	margin := strconv.FormatInt(lock.TTL.Milliseconds()/10, 10)
	reply, _ := r.redis.do(ctx, "EVAL", script, "2", keyOf(lock), "{"+keyOf(lock)+"}:lk-line:lk-places", margin) // no answer, no holds
	list, _ := reply.([]any)
	for _, hold := range list {
		if text := hold.(string); !strings.HasPrefix(ownerOf(text), ticketMark) {
			holds = append(holds, text)
		}
	}

	return holds
}

// settle is how long keys with a short TTL may stay.
const settle = 3 * time.Second

// checkKeys waits until only fence counters are left on the server, and writes down keys that
// should not be there. The key of a lock may live no longer than a margin. Other keys, such as
// the line of dead workers, must have a TTL. checkKeys does not wait for its end, since no
// process is left to renew it.
func (r *round) checkKeys(ctx context.Context) error {
	began := time.Now()
	for {
		left, locked, err := r.keysLeft(ctx)
		if err != nil {
			return err
		}

		took := time.Since(began)
		if len(left) > 0 && !locked && took < settle {
			pause(ctx, 20*time.Millisecond)
			continue
		}

		if !locked {
			left = slices.DeleteFunc(left, func(key string) bool { return r.expires(ctx, key) })
		}

		r.journal.write(event{What: keys, Text: strings.Join(left, " "), N: int64(took)})
		return ctx.Err()
	}
}

// keysLeft returns the keys that are no fence counters, and whether a lock is among them.
func (r *round) keysLeft(ctx context.Context) (left []string, locked bool, err error) {
	all, err := r.redis.keys(ctx)
	if err != nil {
		return nil, false, fmt.Errorf("list the keys: %w", err)
	}

	for _, key := range all {
		if strings.HasSuffix(key, fenceSuffix) || strings.HasSuffix(key, serverSuffix) || strings.HasSuffix(key, logSuffix) {
			continue
		}

		left = append(left, key)
		for _, lock := range r.Locks {
			locked = locked || (key == keyOf(lock) && len(r.liveHolds(ctx, lock)) > 0)
		}
	}

	return left, locked, nil
}

// expires reports whether the TTL of a key is short enough.
func (r *round) expires(ctx context.Context, key string) bool {
	reply, err := r.redis.do(ctx, "PTTL", key)
	left, ok := reply.(int64)
	longest := r.Linger
	if isOfGroup(key) {
		longest += 101 * time.Second // see internal/lock/lockproto/lua/lease.lua
	}

	return err == nil && ok && left != noTTL && (left == noKey || left <= longest.Milliseconds())
}
