package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Follow is the result of testing change capture.
type Follow struct {
	Sources  []flush.Source   // source types of the mappings with follow; nil if there are none
	Required acl.Requirements // permissions for both keyspace notifications and client tracking

	// The results of flush.TryFollow.
	State flush.FollowState
	Err   error
}

// followedTypes maps a source type to the worker's test write command and its keyspace notification class:
// https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/#configuration
var followedTypes = map[flush.Source]struct{ command, class string }{
	flush.Strings: {"set", "$"}, flush.Documents: {"set", "$"}, flush.Hashes: {"hset", "h"}, flush.Sets: {"sadd", "s"},
	flush.SortedSets: {"zadd", "z"}, flush.Lists: {"rpush", "l"}, flush.Streams: {"xadd", "t"},
}

// tryFollow tests change capture with the worker's own code, if any mapping uses follow.
func tryFollow(ctx context.Context, conn lockkeeper.Conn, cfg flush.Config, prefix string, onCluster bool) (f Follow) {
	var writes []string
	for _, m := range cfg.Mappings {
		if m.Follow {
			source := cmp.Or(m.Source, flush.Hashes)
			f.Sources = append(f.Sources, source)
			writes = append(writes, followedTypes[source].command)
		}
	}

	if f.Sources == nil {
		return f
	}

	f.Required = acl.Follow(prefix, onCluster, writes)
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()

	f.State, f.Err = flush.TryFollow(ctx, conn, cfg)
	return f
}

// checkFollow reports how a worker would capture changes. No finding is serious, because workers fall back to scanning.
func checkFollow(f *Facts) []Finding {
	const why = "the worker can only find changes by scanning, which is slower and adds load on Redis"
	const keepClasses = ". Keep the setting's current letters, which your application may rely on; " +
		"its subscribers can then receive more events"
	w := &f.Follow
	switch {
	case w.Sources == nil:
		return nil
	case w.Err == nil && w.State.Unheard != "":
		return []Finding{{
			Level:    Warning,
			Code:     codeFieldExpiry,
			What:     "change capture would use " + w.State.Method + ", which are not reporting expired hash fields",
			Why:      "when a field expires, its column keeps the old value until the next scan",
			Fix:      "add x to notify-keyspace-events" + keepClasses,
			Commands: f.enableNotifications(),
		}}
	case w.Err == nil:
		return []Finding{{
			Level: OK,
			What:  "change capture would use " + w.State.Method,
			brief: "via " + w.State.Method,
		}}
	case errors.Is(w.Err, context.DeadlineExceeded):
		return []Finding{{
			Level:    Note,
			What:     "could not finish testing change capture: " + oneLine(w.Err),
			Why:      "if Redis reports no changes, " + why,
			Fix:      "check the job's status",
			Commands: []string{f.FlushOrigin.Command("status")},
		}}
	}

	finding := Finding{
		Level: Warning,
		Code:  codeFollow,
		What:  "change capture is unavailable, so a worker would scan: " + oneLine(w.Err),
		Why:   why,
	}
	switch {
	case script.Denied(w.Err.Error()):
		finding.Fix = "grant the permissions for keyspace notifications or client tracking on every server"
		finding.Commands = []string{acl.Grant(f.User, f.forServer(w.Required).Permissions())}
	case errors.Is(w.Err, flushstate.ErrNotificationsOff):
		finding.Fix = "enable keyspace notifications, if the server supports them" + keepClasses
		finding.Commands = f.enableNotifications()
	default:
		finding.Fix = "remove follow from the mapping, and choose a scan interval that keeps the load low"
	}

	return []Finding{finding}
}

// enableNotifications returns the command that adds the missing notification classes, if the current ones are known.
func (f *Facts) enableNotifications() []string {
	classes, isKnown := f.Config["notify-keyspace-events"]
	if missing := f.missingClasses(classes); isKnown && missing != "" {
		return []string{"CONFIG SET notify-keyspace-events " + classes + missing}
	}

	return nil
}

// missingClasses returns the letters that notify-keyspace-events lacks for the followed mappings.
func (f *Facts) missingClasses(classes string) (missing string) {
	if !strings.ContainsAny(classes, "KE") {
		missing = "K"
	}

	if strings.Contains(classes, "A") {
		return missing
	}

	needed := []string{"g"}
	for _, source := range f.Follow.Sources {
		needed = append(needed, followedTypes[source].class)
	}

	if slices.Contains(needed, "h") && f.Info.expiresFieldsAsKeys() {
		needed = append(needed, "x")
	}

	for _, class := range needed {
		if !strings.Contains(classes+missing, class) {
			missing += class
		}
	}

	return missing
}
