package main

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// watchRoles writes down the times in which there may be one primary too many: a replaced server
// that does not know of its successor yet, and still answers from its old data. Such a time
// begins with the promotion of the successor. A server that is silent for the timeout counts as
// what it was before. watchRoles returns when ctx ends.
func (r *round) watchRoles(ctx context.Context, timeout time.Duration) {
	most, since := len(*r.group.primaries.Load()), int64(0)
	primaries := make(map[*redistest.Server]bool)
	before := make(map[*redistest.Server]int64) // the last time at which each server was no primary
	end := func() {
		if since > 0 {
			r.journal.write(event{What: replaced, At: since, Until: monotonic()})
		}

		since = 0
	}
	defer end()

	for ; ctx.Err() == nil; pause(ctx, 20*time.Millisecond) {
		for _, s := range r.group.servers {
			at := monotonic()
			switch isPrimary, known := r.group.isPrimary(ctx, s, timeout); {
			case !known:
			case isPrimary:
				if !primaries[s] && since == 0 {
					since = before[s]
				}

				primaries[s] = true
			default:
				before[s] = at
				delete(primaries, s)
			}
		}

		if len(primaries) <= most {
			end()
		}
	}
}

// isPrimary asks a server for its role. The role is unknown if there is no answer. A server that
// is not running is no primary.
func (g *group) isPrimary(ctx context.Context, s *redistest.Server, timeout time.Duration) (isPrimary, known bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	reply, err := g.conns[s].Do(ctx, "ROLE")
	role, _ := reply.([]any)
	return len(role) > 0 && role[0] == "master", len(role) > 0 || errors.Is(err, syscall.ECONNREFUSED)
}

// wasMisled reports whether, in the TTL before a time, a server refused a request for a lock and
// may have been a replaced primary.
func (h *history) wasMisled(name string, at int64) bool {
	from, to := h.since(at-int64(h.ttl(name))), h.since(at)
	return slices.ContainsFunc(h.oracleInput().ops, func(op oracle.Op) bool {
		return op.Lock == name && op.Outcome == oracle.No && from <= op.Return && op.Return <= to &&
			slices.ContainsFunc(h.replaced, func(e event) bool { return h.since(e.At) <= op.Return && op.Call <= h.since(e.Until) })
	})
}
