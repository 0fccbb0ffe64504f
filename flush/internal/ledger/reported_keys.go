package ledger

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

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
	Marked int
	Gone   []string // with ReturnGone
	Known  int      // how many keys of the mapping have a digest
}

// The layout of the reply of reported.lua.
const (
	reportedMarked = iota
	reportedKnown
	reportedGone
	reportedReplyLength
)

// MarkReported marks the keys that change capture has reported for a mapping. Those that exist get a new version, and
// policy decides what happens to the rest.
func (l *Ledger) MarkReported(ctx context.Context, mappingName string, keys []string, policy GonePolicy) (result Reported, err error) {
	err = l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		args := append([]string{string(policy)}, remote...)
		reply, err := l.redis.EvalList(ctx, reportedScript, reportedReplyLength, append(l.digestKeys(mappingName), local...), args...)
		if err != nil {
			return err
		}
		result.Marked += parseCount(reply[reportedMarked])
		result.Known = parseCount(reply[reportedKnown])
		result.Gone = append(result.Gone, script.Texts(reply[reportedGone])...)
		return nil
	})
	return result, err
}
