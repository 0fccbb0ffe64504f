package source

import (
	"context"
	"errors"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// An Optional describes a Feed that no setting has asked for. It uses only CLIENT TRACKING, and sends no command that
// the user's ACL denies.
type Optional struct {
	Prefixes     []string // of the keys to track
	MaxPrimaries int      // with more, the probes would cost more than the feed saves
}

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
	if script.Number(reply) != 1 {
		return errors.New("CLIENT TRACKING is denied, or Redis is older than 7.0")
	}
	return nil
}
