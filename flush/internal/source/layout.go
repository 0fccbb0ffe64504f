package source

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Before its first request with application keys, a job probes how Redis distributes them, by sending one script with keys
// from two hash slots:
//
//   - A cluster rejects the script. The job then sends separate requests for keys in different slots.
//   - A single server runs it.
//   - A sharding proxy or ring client may also run it, but on only one of its servers. refuseShards detects that.
//
// A client that knows only one address is probed too, because the server behind it may still enforce hash slots.

// The values of Redis.layout, which says whether keys in different hash slots need separate requests.
const (
	layoutUnknown int32 = iota
	layoutSingle
	layoutCluster // may also be assumed without a probe, if all mapped keys are in the job's slot
)

// CheckCluster refuses mappings that a cluster can't flush, before anything is written.
// The mappings of a client with one address are never refused, so it needs no probe yet.
func (r *Redis) CheckCluster(ctx context.Context) error {
	if r.hasOneAddress() {
		return nil
	}
	return r.detectLayout(ctx)
}

// hasOneAddress reports whether the client knows only one server. There may be slots behind it all the same, as
// with Redis Enterprise.
func (r *Redis) hasOneAddress() bool {
	one, ok := r.conn.(lockkeeper.OneServer)
	return ok && one.OneServer()
}

// detectLayout finds out whether Redis has hash slots. It has to be called before a request with application keys. It
// returns an error if the mappings can't be used on a cluster.
func (r *Redis) detectLayout(ctx context.Context) error {
	if r.layout.Load() == layoutUnknown {
		layout, err := r.probeSlots(ctx)
		if err != nil {
			return err
		}
		r.layout.Store(layout)
	}

	if r.layout.Load() == layoutSingle || r.hasOneAddress() {
		return nil
	}
	return r.job.Refusal // nil if the mappings work on a cluster
}

var slotsScript = loadScript("slots")

// probeSlots detects a cluster by using keys from two slots in one request.
func (r *Redis) probeSlots(ctx context.Context) (layout int32, err error) {
	// If all mapped keys are in the job's own slot, no request spans slots, so it is safe to assume a cluster.
	if r.job.usesOneSlot() && !r.hasOneAddress() {
		return layoutCluster, nil
	}

	for _, key := range r.job.layoutProbeKeys() {
		_, err := r.runScript(ctx, slotsScript, []string{r.job.OwnKey, key})
		switch {
		case err == nil:
			return layoutSingle, r.refuseShards(ctx)
		case IsCrossSlot(err):
			_, err := r.clusterConn() // fails if the Conn lacks the methods that a cluster requires
			return layoutCluster, err
		case r.hasOneAddress() && script.Denied(err.Error()):
			continue // the Redis ACL forbids this key, but may allow the next one
		default:
			return layoutUnknown, err
		}
	}

	// Every probe was denied, so trust the client, which knows only one server. If that is wrong, reads
	// will fail with CROSSSLOT.
	return layoutSingle, nil
}

// layoutProbeKeys returns the candidates for the probe's second key. The Redis ACL may forbid a made-up name, so one
// matches a mapping (OutsideKey), and the other is under Lockkeeper's prefix.
func (j *Job) layoutProbeKeys() []string {
	prefixedKey := j.Prefix + "flush"
	if j.usesOneSlot() {
		return []string{prefixedKey}
	}
	return []string{j.OutsideKey, prefixedKey}
}

// CheckShards rejects a sharded setup even before the job has data keys to read, because its marks may be on other
// servers. It ignores other errors, which later requests will report.
func (r *Redis) CheckShards(ctx context.Context) error {
	err := r.detectLayout(ctx)

	// If refuseShards has found several servers, r.survey has cached that result.
	if isSharded := r.survey.Known() == script.OnSeveralServers; isSharded {
		return err
	}
	return nil
}

// refuseShards returns an error if a proxy or a ring spreads the keys of the job over several servers. Scripts
// would treat keys on the other servers as deleted.
func (r *Redis) refuseShards(ctx context.Context) error {
	spread, err := r.survey.Find(ctx)
	if err != nil {
		return r.wrapError(err)
	}
	if spread == script.OnSeveralServers {
		return fmt.Errorf("%w or sharded Redis: a proxy or ring client spreads the keys of job %q "+
			"across several servers; connect to a single server, "+
			"or give all keys the hash tag {%s} and configure the proxy to route by hash tag",
			ErrCluster, r.job.Name, core.HashTag(r.job.OwnKey))
	}
	return nil
}

// IsCrossSlot reports whether a request failed because its keys are in several hash slots. The server reports that with
// an error reply, while the rueidis and valkey-go clients panic.
func IsCrossSlot(err error) bool {
	if line := script.ErrorText(err); line != "" {
		return script.IsCrossSlot(line)
	}
	var panicked *script.PanicError
	return errors.As(err, &panicked) && strings.Contains(fmt.Sprint(panicked.Value), "key slots")
}

// A clusterConn has the optional interfaces of a Conn that a job needs on a cluster.
type clusterConn interface {
	lockkeeper.Scanner
	lockkeeper.Commander
}

func (r *Redis) clusterConn() (clusterConn, error) {
	conn, ok := r.conn.(clusterConn)
	if !ok {
		return nil, fmt.Errorf("%w: the Conn (%T) must implement lockkeeper.Scanner and lockkeeper.Commander",
			ErrCluster, r.conn)
	}
	return conn, nil
}
