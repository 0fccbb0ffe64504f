package foreign

import (
	"context"
	"log/slog"
	"slices"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Reader reads the locks of other libraries. It is safe for concurrent use.
type Reader struct {
	locks   *lockkeeper.Client
	shebang script.ShebangSupport
}

// NewReader returns a Reader that uses the client's connection.
func NewReader(locks *lockkeeper.Client) *Reader { return &Reader{locks: locks} }

// Queue is like Client.Queue, but takes a full Redis key and identifies foreign holders. Unlike a lock name, the key
// may contain arbitrary braces, and the Redis user needs no permission for its auxiliary keys.
func (r *Reader) Queue(ctx context.Context, key string, maxWaiters int) (lockkeeper.Queue, error) {
	d := description{key: key}
	if err := r.fillBatch(ctx, []*description{&d}); err != nil {
		return lockkeeper.Queue{}, unavailable("inspect", key, err)
	}

	queues := []lockkeeper.Queue{d.queue()}
	if err := r.countWaiters(ctx, queues); err != nil {
		return lockkeeper.Queue{}, unavailable("inspect", key, err)
	}

	if !d.isOwnLock() && queues[0].Length == 0 {
		return queues[0], nil
	}

	unprefixed, err := lockkeeper.New(r.locks.Conn(), lockkeeper.Config{
		Prefix:         lockkeeper.NoPrefix,
		UnsafeFailover: true, // this client only reads
		Logger:         slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return lockkeeper.Queue{}, err
	}
	defer func() { _ = unprefixed.Close(ctx) }() // it holds no lock

	q, err := unprefixed.Queue(ctx, key, maxWaiters)
	if q.Holder.Foreign {
		q.Holder = d.holder()
	}

	return q, err
}

// NameHolders identifies the foreign holders of the given locks, in place. Holders that can't be read are left unnamed.
func (r *Reader) NameHolders(ctx context.Context, locks ...*lockkeeper.Queue) {
	locks = slices.DeleteFunc(slices.Clone(locks), func(q *lockkeeper.Queue) bool { return !q.Holder.Foreign })
	for page := range slices.Chunk(locks, PageKeys) {
		descriptions := make([]*description, len(page))
		for i, q := range page {
			descriptions[i] = &description{key: r.locks.Prefix() + q.Name}
		}

		if r.fill(ctx, descriptions) != nil {
			return
		}

		for i, q := range page {
			q.Holder = descriptions[i].holder()
		}
	}
}

// FindHolder returns the holder of a key in a known lock format. found is false if the read fails or is denied.
func (r *Reader) FindHolder(ctx context.Context, key string) (holder lockkeeper.Holder, found bool) {
	if descriptions, err := r.describe(ctx, key); err == nil {
		holder = descriptions[0].holder()
	}

	return holder, Library(holder) != ""
}

// ReadCommand returns a Redis command, with its arguments, that an operator can run to inspect a key.
func (r *Reader) ReadCommand(ctx context.Context, key string) []string {
	d := description{key: key}
	_ = r.fillBatch(ctx, []*description{&d}) // readCommand also handles an unknown type
	return d.readCommand()
}

// countWaiters sets the number of Lockkeeper waiters for each lock whose wait queue the Redis user can read.
func (r *Reader) countWaiters(ctx context.Context, locks []lockkeeper.Queue) error {
	keys := make([]string, len(locks))
	for i := range locks {
		keys[i] = core.LockKeys(locks[i].Name)[2]
	}

	waitQueues, err := r.describe(ctx, keys...)
	if err != nil {
		return err
	}

	for i, waitQueue := range waitQueues {
		if waitQueue.keyType == "zset" && canBeName(locks[i].Name) {
			locks[i].Length = waitQueue.count
		}
	}

	return nil
}

// canBeName is false for a key such as "{orders}", whose wait queue would be the same as that of "orders".
func canBeName(key string) bool { return key != "{"+core.HashTag(key)+"}" }

func unavailable(op, name string, err error) error {
	return &lockkeeper.UnavailableError{Op: op, Name: name, Err: err}
}
