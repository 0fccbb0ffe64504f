package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// repair marks every Redis key in v.findings as dirty, so that the worker flushes it without waiting for a
// scan, or parks it if it is unreadable. persistent holds the findings that no pending change explains.
func (v *verifier) repair(ctx context.Context, persistent findings) error {
	if err := v.forgetWrittenEntries(ctx, persistent); err != nil {
		return err
	}

	marked, err := v.Job.Ledger.MarkChanged(ctx, v.findings.keys())
	v.result.Repaired += marked
	return err
}

// forgetWrittenEntries makes the worker write entries again. In streams, and in keys that are read in pages,
// the worker skips the entries that it has already written, so a mark alone wouldn't repair their rows.
func (v *verifier) forgetWrittenEntries(ctx context.Context, persistent findings) error {
	var firstWrongEntries []ledger.StreamCursor
	for redisKey, f := range persistent {
		if f.firstEntry != "" {
			firstWrongEntries = append(firstWrongEntries, ledger.StreamCursor{Stream: redisKey, ID: f.firstEntry})
		}
	}
	if err := v.Job.Ledger.RewindStreams(ctx, firstWrongEntries...); err != nil {
		return err
	}
	if v.route.IsPaged && len(persistent) > 0 {
		return v.Job.Ledger.RequestRewrite(ctx)
	}
	return nil
}
