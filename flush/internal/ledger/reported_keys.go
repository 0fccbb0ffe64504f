package ledger

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Change capture reports the names of keys that have changed. Whether a key was updated or deleted is
// determined here, by checking whether it still exists.

var reportedScript = loadScript("reported")

// A GonePolicy says what MarkReported does with a key that is gone: it has a digest, but no longer exists.
type GonePolicy string

// The policies, as reported.lua takes them.
const (
	IgnoreGone GonePolicy = "ignore"
	ReturnGone GonePolicy = "return"
	MarkGone   GonePolicy = "mark"
)

// Reported is the result of MarkReported.
type Reported struct {
	Marked int      // how many keys were marked
	Gone   []string // the keys that are gone, if the policy is ReturnGone
	Known  int      // how many keys of the mapping have a digest
}

// The layout of the reply of reported.lua.
const (
	reportedMarked = iota
	reportedKnown
	reportedGone
	reportedReplyLength
)

// MarkReported marks the keys that change capture has reported for a mapping. Those that exist get a new
// version, and policy decides what happens to the rest.
func (l *Ledger) MarkReported(
	ctx context.Context, mappingName string, keys []string, policy GonePolicy,
) (Reported, error) {
	var result Reported
	err := l.eachKeyRun(ctx, keys, func(run keyRun) error {
		scriptKeys := append(l.digestKeys(mappingName), run.local...)
		args := append([]string{string(policy)}, run.remoteArgs...)
		reply, err := l.redis.EvalList(ctx, reportedScript, reportedReplyLength, scriptKeys, args...)
		if err != nil {
			return err
		}

		result.Marked += parseCount(reply[reportedMarked])
		result.Gone = append(result.Gone, script.Texts(reply[reportedGone])...)
		// Each reply has the total for the whole mapping, so the last one counts.
		result.Known = parseCount(reply[reportedKnown])
		return nil
	})
	return result, err
}
