package ledger

import (
	"context"
)

// The registry is a hash that all jobs with the same prefix share. Each job describes its keys there, so that
// package meaning can compare one job's mappings with those of the others.

// ReadRegistry returns the registry's entries by job name.
func (l *Ledger) ReadRegistry(ctx context.Context) (map[string]string, error) {
	entries := make(map[string]string)
	err := l.scanHash(ctx, l.keys.Registry, func(jobs, texts []string) error {
		for i, job := range jobs {
			entries[job] = texts[i]
		}
		return nil
	})
	return entries, err
}

// Register replaces a job's registry entry if it still equals former. An empty string means no entry.
func (l *Ledger) Register(ctx context.Context, job, former, text string) error {
	if text == former {
		return nil
	}

	// controlScript is a compare-and-set that works on any hash.
	expected := []string{job, former}
	updates := []string{job, text}
	args := swapArgs(expected, updates)
	_, err := l.redis.Eval(ctx, controlScript, []string{l.keys.Registry}, args...)
	return err
}
