package ledger

import (
	"context"
)

// A keyRun is a series of application keys that one script call handles. On a cluster, a script can access
// only local keys, which are in the job's own slot. For a remote key, it has to be told whether the key exists.
// A run has either local or remote keys, never both.
type keyRun struct {
	local      []string // passed to the script as KEYS
	remoteArgs []string // passed as ARGV: each key, followed by "1" if it exists and "0" if not
}

// eachKeyRun splits keys into runs, and calls visit for each in order, until visit returns an error.
func (l *Ledger) eachKeyRun(ctx context.Context, keys []string, visit func(keyRun) error) error {
	return l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		return visit(keyRun{local: local, remoteArgs: remote})
	})
}

func (r keyRun) keyCount() int { return len(r.local) + len(r.remoteArgs)/2 }

// remoteKey returns the two arguments that describe the remote key with index i.
func (r keyRun) remoteKey(i int) (key, exists string) {
	return r.remoteArgs[2*i], r.remoteArgs[2*i+1]
}
