package ledger

import (
	"context"
)

// ReadRegistry returns what each job with the same prefix has registered about its keys, by its name.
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
	args := swapArgs([]string{job, former}, []string{job, text})
	_, err := l.redis.Eval(ctx, controlScript, []string{l.keys.Registry}, args...)
	return err
}
