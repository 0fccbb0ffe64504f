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

// NewReader returns a reader on the connection of a client.
func NewReader(locks *lockkeeper.Client) *Reader { return &Reader{locks: locks} }

// Queue is Client.Queue with the holder named, for a lock whose name is its whole key. Unlike a name, the key may have
// any braces, and the user needs no right to the keys that Lockkeeper derives from it.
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

	unprefixed, err := lockkeeper.New(r.locks.Conn(), lockkeeper.Config{Prefix: lockkeeper.NoPrefix, Logger: slog.New(slog.DiscardHandler)})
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

// NameHolders fills in the foreign holders of locks that the client has read. A holder that it can't read stays
// unnamed.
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

// FindHolder returns the holder of a key in a known format. It finds none after an error, or without the right to the key.
func (r *Reader) FindHolder(ctx context.Context, key string) (holder lockkeeper.Holder, found bool) {
	if descriptions, err := r.describe(ctx, key); err == nil {
		holder = descriptions[0].holder()
	}

	return holder, Library(holder) != ""
}

// ReadCommand returns the words of a command with which a person can look at a key.
func (r *Reader) ReadCommand(ctx context.Context, key string) []string {
	d := description{key: key}
	_ = r.fillBatch(ctx, []*description{&d}) // there is a command for an unknown type too
	return d.readCommand()
}

// countWaiters sets how many processes of Lockkeeper wait for each lock, as far as the user may know.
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

// canBeName is false for a key such as {orders}, whose line would be that of the key orders.
func canBeName(key string) bool { return key != "{"+core.HashTag(key)+"}" }

func unavailable(op, name string, err error) error {
	return &lockkeeper.UnavailableError{Op: op, Name: name, Err: err}
}
