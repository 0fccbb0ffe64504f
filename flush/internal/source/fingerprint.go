package source

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A walk scans one primary after the other, so it misses a key that moves to a primary that it has passed. SCAN also
// accepts the cursor of another process, and then skips keys. A fingerprint before and after the walk shows both.

// A fingerprint says where the keys of a cluster are. It leaves out what a server does not tell.
type fingerprint struct {
	ranges    []script.SlotRange
	primaries []flushstate.Migrations
	isMoving  bool // the only slot that is watched is half moved
}

// isUnchanged reports whether no key has moved between two fingerprints.
func (f *fingerprint) isUnchanged(later *fingerprint) bool {
	return !f.isMoving && !later.isMoving && slices.Equal(f.ranges, later.ranges) && slices.Equal(f.primaries, later.primaries)
}

// areInOwnSlot reports whether all keys of the patterns are in the slot of the job's own keys.
func (r *Redis) areInOwnSlot(patterns []*rows.Pattern) bool {
	return r.job.OutsideKey == "" || !slices.ContainsFunc(patterns, func(p *rows.Pattern) bool {
		return core.HashTag(p.Literals[0]) != core.HashTag(r.job.OwnKey)
	})
}

// readOwnFingerprint watches the job's own slot alone, so that the moves of other slots hold up no walk. A cluster
// refuses a request with two missing keys while their slot moves.
func (r *Redis) readOwnFingerprint(ctx context.Context) *fingerprint {
	_, err := r.runScript(ctx, slotsScript, []string{r.job.OwnKey + ":lk-probe", r.job.OwnKey + ":other:lk-probe"})
	info, _ := r.ReadInfo(ctx, r.job.OwnKey, "server") // the scan reports a server that is down
	return &fingerprint{primaries: []flushstate.Migrations{{RunID: flushstate.ParseMigrations(info).RunID}}, isMoving: script.IsSlotMoving(err)}
}

// readFingerprint watches all primaries. Without the right to CLUSTER SLOTS, it knows only that of the job's own slot.
func (r *Redis) readFingerprint(ctx context.Context) *fingerprint {
	f := &fingerprint{}
	f.ranges, _ = r.readSlotRanges(ctx)
	keys := lists.Map(script.LastSlots(f.ranges), r.keyOfSlot)
	if len(keys) == 0 {
		keys = []string{r.job.OwnKey}
	}
	f.primaries, _ = AskEach(keys, func(key string) (flushstate.Migrations, error) {
		info, _ := r.ReadInfo(ctx, key, "server", "commandstats") // the scan reports a server that is down
		return flushstate.ParseMigrations(info), nil
	})
	return f
}

// keyOfSlot returns a name that does not exist, and that the rights to the canary keys cover.
func (r *Redis) keyOfSlot(slot uint16) string {
	return r.KeyInSlot(slot%script.Slots, "walk:lk-witness")
}

// halfMoved has the result of findImporters for a fingerprint.
type halfMoved struct {
	at   *fingerprint
	keys []string
}

// findImporters returns a key that leads to each node that imports its first slot. Such a node has keys, but clients
// do not know it as a primary. Only the redirection of a missing key shows it, so the search asks for one in every
// slot, and is repeated only after keys have moved.
func (r *Redis) findImporters(ctx context.Context, f *fingerprint) ([]string, error) {
	if f.ranges == nil || !slices.ContainsFunc(f.primaries, func(m flushstate.Migrations) bool { return m.HasSent }) {
		return nil, nil
	}
	last := r.halfMoved.Load()
	if last != nil && last.at.isUnchanged(f) {
		return last.keys, nil
	}
	keys := make([]string, script.Slots)
	for slot := range keys {
		keys[slot] = r.keyOfSlot(uint16(slot))
	}
	replies, err := r.tryEach(ctx, "EXISTS", keys, func(i int) []string { return []string{keys[i] + ":lk-witness"} })
	if err != nil {
		return nil, err
	}
	found, known := &halfMoved{at: f}, slices.Clone(f.primaries)
	for slot, reply := range replies {
		refusal, _ := reply.(error)
		if !script.IsSlotMoving(refusal) {
			continue
		}
		info, err := r.ReadInfo(ctx, keys[slot], "server")
		if err != nil {
			return nil, err
		}
		importer := flushstate.ParseMigrations(info)
		if !slices.ContainsFunc(known, func(m flushstate.Migrations) bool { return m.RunID == importer.RunID }) {
			known = append(known, importer)
			found.keys = append(found.keys, keys[slot])
		}
	}
	r.halfMoved.Store(found)
	return found.keys, nil
}
