package lockscmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/foreign"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// foreignFlag selects other libraries' locks, which are named by their full Redis keys.
const foreignFlag = "foreign"

func addForeignFlag(c *cobra.Command) {
	c.Flags().Bool(foreignFlag, false, "inspect other libraries' locks, named by their full Redis keys")
}

// commandFor is like lockCommand, but preserves --foreign.
func (c *console) commandFor(verb, name string) string {
	if c.isForeign {
		return c.lockCommand(verb, name, "--"+foreignFlag)
	}

	return c.lockCommand(verb, name)
}

// lockCommand returns a command line for the named lock.
func (c *console) lockCommand(verb, name string, flags ...string) string {
	return c.Commands().LineFor(verb, name, flags...)
}

// newSearch returns the search of ls --foreign.
func newSearch(pattern string) *foreign.Search {
	return &foreign.Search{Pattern: pattern, AnyKey: foreign.HasLiteralPrefix(pattern)}
}

// printSearchNotes explains which locks ls --foreign may have missed.
func (c *console) printSearchNotes(s *foreign.Search, asJSON bool) {
	for _, note := range s.Notes() {
		c.Remark("%s", note)
	}

	if !s.AnyKey && !asJSON {
		c.Remark("only Redisson, ShedLock and Symfony locks are detected; for other libraries, such as redis-py, specify a key prefix: %s",
			c.CommandLine("ls", "--"+foreignFlag, "lock:*"))
	}
}

// foreignKeyHint returns a hint if the lock is free but another library holds a Redis key with the same name.
// Otherwise it returns "".
func (c *console) foreignKeyHint(ctx context.Context, q *lockkeeper.Queue) string {
	if q.Held || c.isForeign || c.Prefix == "" {
		return ""
	}

	holder, found := c.foreign.FindHolder(ctx, q.Name)
	if !found {
		return ""
	}

	return fmt.Sprintf("%s holds the key %s, which has no prefix: %s",
		monitor.HolderLabel(holder), text.QuoteName(q.Name), c.lockCommand("show", q.Name, "--"+foreignFlag))
}

// refuseForeignBreak implements break --foreign, which only explains why it changes nothing.
func (c *console) refuseForeignBreak(ctx context.Context, key string) error {
	q, err := c.queue(ctx, key, 0)
	if err != nil {
		return c.explain(ctx, err)
	}

	if refusal := operate.RefuseUnbreakable(&q); refusal != nil {
		return c.explainRefusal(ctx, refusal, 0, false)
	}

	return fmt.Errorf("nothing was broken: %s is a Lockkeeper lock; omit --%s and use the lock name without its prefix", text.QuoteName(key), foreignFlag)
}

// foreignHolder returns the error for another program's key, with a command to inspect it. It prints no DEL,
// because the key can be the application's data.
func (c *console) foreignHolder(ctx context.Context, r *operate.Refusal) error {
	left := "has no TTL and never expires"
	if r.Lock.Left >= 0 {
		left = "expires in " + text.Duration(r.Lock.Left)
	}

	key, purpose := r.Lock.Name, "To identify the program"
	if !c.isForeign {
		key = c.Prefix + key
	}

	if foreign.Library(r.Lock.Holder) != "" {
		purpose = "To inspect it"
	}

	return fmt.Errorf("%w, which %s. %s: %s; it may be data or a lock in use, so delete it only if no program needs it",
		r, left, purpose, c.Server.CLILine(c.foreign.ReadCommand(ctx, key)...))
}
