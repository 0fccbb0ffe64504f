package source

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// An Optional describes a Feed that no setting has asked for. It uses only CLIENT TRACKING, and sends no command that
// the user's ACL denies.
type Optional struct {
	Prefixes     []string // of the keys to track
	MaxPrimaries int      // with more, the probes would cost more than the feed saves

	NeedsExpiredFields bool // the feed is useless unless the server promptly reports expired hash fields
}

// ErrLateExpiredFields means that the server doesn't meet Optional.NeedsExpiredFields.
var ErrLateExpiredFields = errors.New("the server can take minutes to report an expired hash field")

const (
	// minRoom is the free memory that an optional feed needs. The unread messages of a frozen worker count toward
	// maxmemory, and by default Redis closes its subscription only when they reach half of this.
	minRoom = 64 << 20

	// roomInterval is how often a running feed checks that again.
	roomInterval = 10 * time.Second
)

var mayTrackScript = loadScript("may_track")

// check returns the reason not to subscribe, if there is one. Each primary has one of probeKeys.
func (o *Optional) check(ctx context.Context, r *Redis, probeKeys []string) error {
	if len(probeKeys) > o.MaxPrimaries {
		return errors.New("the cluster has too many primaries")
	}

	args := slices.Concat([]string{script.InvalidationChannel}, probeKeys)
	reply, err := r.Eval(ctx, mayTrackScript, []string{r.job.OwnKey}, args...)
	if err != nil {
		return err
	}

	const denied, reportsFieldsLate = 0, 2
	switch answer := script.Number(reply); {
	case answer == denied:
		return errors.New("CLIENT TRACKING is denied, or Redis is older than 7.0")
	case answer == reportsFieldsLate && o.NeedsExpiredFields:
		return ErrLateExpiredFields
	}
	return checkRoom(ctx, r, probeKeys)
}

// checkRoom returns an error if a primary has less than minRoom left. A server that hides INFO passes.
func checkRoom(ctx context.Context, r *Redis, probeKeys []string) error {
	for _, key := range probeKeys {
		info, err := r.ReadInfo(ctx, key, "memory")
		if err != nil {
			return err
		}

		fields := flushstate.ParseInfo(info)
		limit := script.Number(fields["maxmemory"])
		used := script.Number(fields["used_memory"])
		if limit > 0 && limit-used < minRoom {
			return errors.New("maxmemory leaves too little room for unread messages")
		}
	}
	return nil
}
