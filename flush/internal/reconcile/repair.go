package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// repair marks every key in v.findings as dirty, so that the worker flushes it without waiting for a scan, or parks it
// if it is unreadable. A mark isn't enough for streams and for keys that are read in pages, because the worker skips
// the entries that it has already written. So for the persistent findings, which no pending change explains, repair
// first rewinds the streams and makes the worker forget those entries.
func (v *verifier) repair(ctx context.Context, persistent findings) error {
	records := v.Job.Ledger
	var starts []ledger.StreamCursor
	for key, f := range persistent {
		if f.firstEntry != "" {
			starts = append(starts, ledger.StreamCursor{Stream: key, ID: f.firstEntry})
		}
	}
	if err := records.RewindStreams(ctx, starts...); err != nil {
		return err
	}
	if v.route.IsPaged && len(persistent) > 0 {
		if err := records.RequestRewrite(ctx); err != nil {
			return err
		}
	}
	marked, err := records.MarkChanged(ctx, v.findings.keys())
	v.result.Repaired += marked
	return err
}
