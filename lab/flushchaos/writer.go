package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
)

// An account is the ledger's entry for a key: the number that the last confirmed write gave it, and the
// numbers of all writes whose answer was lost. 0 means that the key does not exist.
type account struct {
	certain int64
	maybe   []int64
	losable bool // the last confirmed write was one of writeLosable
}

func (a *account) allows(n int64) bool {
	if n == a.certain || a.losable {
		return true
	}

	return slices.Contains(a.maybe, n)
}

// A writeMode says what the writers do from a start to the next finish.
type writeMode int

const (
	writeAll      writeMode = iota // they write keys of all kinds
	writeLikes                     // they write only counters
	writeLosable                   // as writeAll, but an emptied Redis or a load may undo the writes
	writeAndPlant                  // as writeAll, and they plant bad values that stay
)

// A writer writes its own keys, one at a time.
type writer struct {
	source
	rdb      *redis.Client
	producer *flush.Producer
	keys     flush.Keys
	mode     writeMode

	// The ledger.
	accounts map[string]*account
	written  map[string]bool // keys that were written since Redis was last emptied
	deleted  map[string]bool // streams that may have been deleted
	broken   map[string]bool // keys whose value, perhaps, can't be a row
	planted  map[string]bool // keys whose bad value stays

	confirmed, unknown, deletes, mended int
}

func newWriter(redisAddr string, number int, seed uint64) (*writer, error) {
	rdb := redis.NewClient(&redis.Options{Addr: redisAddr, MaxRetries: -1, PoolSize: 2})
	producer, err := flush.NewProducer(goredisconn.New(rdb), "", job)
	if err != nil {
		return nil, err
	}

	return &writer{
		writer: number, rng: rand.New(rand.NewPCG(seed, uint64(number))), plain: number == 0,
		rdb: rdb, producer: producer, keys: flush.KeysOf("", job),
		accounts: make(map[string]*account), deleted: make(map[string]bool),
		broken: make(map[string]bool), planted: make(map[string]bool), written: make(map[string]bool),
	}, nil
}

// run writes at full speed until stop is closed. With writeAndPlant, it plants the first bad values in the
// middle and the rest at the end. Then it mends all other bad values.
func (w *writer) run(ctx context.Context, middle, stop <-chan struct{}) error {
	next := w.operation
	if w.mode == writeLikes {
		next = w.likeOrUnlike
	}

	for plants := 0; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-stop:
			if err := w.plant(ctx, 1); err != nil {
				return err
			}

			return w.mend(ctx)
		default:
		}

		select {
		case <-middle:
			if plants++; plants == 1 {
				if err := w.plant(ctx, 0); err != nil {
					return err
				}
			}
		default:
		}

		if w.write(ctx, next()) != nil {
			pause(ctx, 20*time.Millisecond)
		}
	}
}

// write sends one write and enters it into the ledger.
func (w *writer) write(ctx context.Context, o operation) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	err := w.send(ctx, o)
	if reply, ok := errors.AsType[*lockkeeper.ReplyError](err); ok && reply.Code == "WRONGTYPE" {
		panic(fmt.Sprintf("flushchaos: %s %s: %v", o.command, o.key, err)) // each key has one type only
	}

	w.enter(o, err == nil)
	return err
}

// send sends the write. The plain writer marks the key itself, in a transaction. No writer marks a counter.
func (w *writer) send(ctx context.Context, o operation) error {
	if o.key[0] == 'c' {
		return w.rdb.Set(ctx, o.key, o.args[0], 0).Err()
	}

	if !w.plain {
		_, err := w.producer.Do(ctx, o.key, o.command, o.args...)
		return err
	}

	args := []any{o.command, o.key}
	for _, arg := range o.args {
		args = append(args, arg)
	}

	marks := w.keys.Changed
	if o.deletes {
		marks = w.keys.Deleted
	}

	_, err := w.rdb.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.Do(ctx, args...)
		p.SAdd(ctx, marks, o.key)
		return nil
	})
	if errors.Is(err, redis.Nil) { // the reply to GETDEL if the key does not exist
		return nil
	}

	return err
}

// enter enters a write into the ledger.
func (w *writer) enter(o operation, confirmed bool) {
	w.written[o.key] = true
	if confirmed {
		w.confirmed++
	} else {
		w.unknown++
	}

	if o.command == "DEL" || o.command == "UNLINK" || o.command == "GETDEL" {
		w.deletes++
		if o.key[0] == 'x' {
			w.deleted[o.key] = true
		}
	}

	switch {
	case o.bad:
		w.broken[o.key] = true
	case confirmed && !o.silent:
		delete(w.broken, o.key)
	}

	if o.silent || !strings.Contains("hsjc", o.key[:1]) || w.planted[o.key] {
		return
	}

	a := w.accounts[o.key]
	if a == nil {
		a = &account{}
		w.accounts[o.key] = a
	}

	n := o.n
	if o.deletes {
		n = 0
	}

	if confirmed {
		a.certain, a.losable = n, w.mode == writeLosable
	} else {
		a.maybe = append(a.maybe, n)
	}
}

// enterLoss enters into the ledger that Redis was emptied. No load brings the streams back.
func (w *writer) enterLoss() {
	for key := range w.written {
		if key[0] == 'x' {
			w.deleted[key] = true
		}
	}

	clear(w.written)
}

// insist repeats a write until it is confirmed.
func (w *writer) insist(ctx context.Context, o operation) error {
	for w.write(ctx, o) != nil {
		if err := pause(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}

	return nil
}

// plant writes values that can't be flushed. Some of the keys get a good row first.
func (w *writer) plant(ctx context.Context, round int) error {
	if w.mode != writeAndPlant {
		return nil
	}

	for i, o := range w.plants(round) {
		w.planted[o.key] = true
		if i%2 == 0 && o.command == "HSET" {
			good := operation{key: o.key, command: "HSET", args: []string{"points", "1", "name", "good", "price", "1", "n", "1"}}
			if err := w.insist(ctx, good); err != nil {
				return err
			}

			if err := pause(ctx, 100*time.Millisecond); err != nil { // by then, the good row is mostly flushed
				return err
			}
		}

		if err := w.insist(ctx, o); err != nil {
			return err
		}
	}

	return nil
}

// mend gives good values to the keys with bad values that were not planted.
func (w *writer) mend(ctx context.Context) error {
	for key := range w.broken {
		if w.planted[key] {
			continue
		}

		w.next++
		w.mended++
		o := operation{key: key, command: "HSET", n: w.next, args: w.fields("5")}
		if key[0] == 'j' {
			o.command, o.args = "SET", []string{fmt.Sprintf(`{"n": %d}`, w.next)}
		}

		if err := w.insist(ctx, o); err != nil {
			return err
		}
	}

	return nil
}

// A writerPool starts and stops all writers together.
type writerPool struct {
	writers      []*writer
	middle, stop chan struct{}
	running      sync.WaitGroup
	errs         []error
}

func newWriterPool(redisAddr string, n int, seed uint64) (*writerPool, error) {
	p := &writerPool{middle: make(chan struct{}), errs: make([]error, n)}
	for i := range n {
		w, err := newWriter(redisAddr, i, seed)
		if err != nil {
			return nil, err
		}

		p.writers = append(p.writers, w)
	}

	return p, nil
}

func (p *writerPool) start(ctx context.Context, mode writeMode) {
	p.stop = make(chan struct{})
	for i, w := range p.writers {
		w.mode = mode
		p.running.Go(func() { p.errs[i] = w.run(ctx, p.middle, p.stop) })
	}
}

// finish ends the writers and waits for them. After it, the ledgers can be read.
func (p *writerPool) finish() error {
	close(p.stop)
	p.running.Wait()
	return errors.Join(p.errs...)
}

func (p *writerPool) closeClients() {
	for _, w := range p.writers {
		_ = w.rdb.Close() // all requests have ended
	}
}

// pause waits, or returns ctx's error.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
