package lockkeeper

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// releaseParts releases the locks of All, with one request if it can, and joins the errors.
func releaseParts(ctx context.Context, parts []*Lease) error {
	releases := make([]release, len(parts))
	plain := make([]*release, 0, len(parts)) // that need nothing but the deletion of their key
	for i, part := range parts {
		releases[i] = part.beginRelease(ctx)
		if r := &releases[i]; r.needsServer && r.next.Owner == "" && r.usedFence() == 0 {
			plain = append(plain, r)
		}
	}
	sendReleasesTogether(ctx, plain)
	errs := make([]error, 0, len(parts))
	var unfinished []*release
	for i := range releases {
		if r := &releases[i]; r.needsServer && (r.firstResponse == nil || r.firstResponse.err != nil) {
			unfinished = append(unfinished, r)
		} else {
			errs = append(errs, r.finish(ctx))
		}
	}
	if len(unfinished) > 0 {
		errs = append(errs, forEach(unfinished, func(_ int, r *release) error { return r.finish(ctx) }))
	}
	return errors.Join(errs...)
}

// sendReleasesTogether sends the first request of several releases as one, if one script can reach their locks. A
// release that gets no firstResponse sends its own.
func sendReleasesTogether(ctx context.Context, releases []*release) {
	if len(releases) < 2 {
		return
	}
	t := releases[0].lease.lock.c.transport
	if !t.reachesAll(len(releases), func(i int) string { return releases[i].lease.lock.keys[0] }) {
		return
	}
	n := len(releases)
	keys, owners := make([]string, 2*n), make([]string, n)
	machine, _ := releases[0].newMachine(ctx)
	until := machine.Until()
	for i, r := range releases {
		h := r.lease.hold
		keys[i], keys[n+i], owners[i] = h.lock.keys[0], h.lock.keys[2], h.core.Owner
		until = min(until, h.core.Lease.Until())
	}
	now := t.clock.now()
	reply, err := t.run(ctx, releaseAllScript, t.link.stretchBound(now, min(until, machine.Start(now).Until), until), keys, trimRepeats(owners, 1))
	if err != nil && classifyError(err).Answer != core.NoAnswer { // the script has deleted nothing
		return
	}
	outcomes, _ := reply.([]any)
	if err == nil && reply != int64(1) && len(outcomes) != len(releases) {
		err = unexpected(reply)
	}
	shared := &response{reply: int64(1), err: err}
	for i, r := range releases {
		if err != nil || outcomes == nil || outcomes[i] == int64(1) {
			r.firstResponse = shared
		}
	}
}
