package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

// errHeld is the error of try for a lock that another client holds.
var errHeld = errors.New("held by another")

// A mutex is one lock for one goroutine, which uses it again and again. It remembers the hold
// between lock and unlock.
type mutex interface {
	// lock waits until it has the lock or ctx ends. If the library gives up earlier, lock calls
	// it again, as its users have to.
	lock(ctx context.Context) error
	try(ctx context.Context) error
	unlock(ctx context.Context) error
}

// A renewer is a mutex whose library renews nothing by itself. The user must call renew in time.
type renewer interface {
	renew(ctx context.Context) error
}

// A watched mutex belongs to a library that renews by itself and reports a loss: with err, and
// with a context that ends with the hold. Both methods need a held lock.
type watched interface {
	err() error
	boundContext(ctx context.Context) (context.Context, context.CancelFunc)
}

// A doer runs a function while it holds the lock. The function's context ends with the hold.
type doer interface {
	do(ctx context.Context, fn func(ctx context.Context)) error
}

// A session is a client of a system, with its connections.
type session interface {
	mutex(name string) mutex
	close()
}

// A semaphoreSession belongs to a system with hasSemaphore. The lock that it returns stands for any one of the slots.
type semaphoreSession interface {
	semaphore(name string, slots int) mutex
}

// A multiSession belongs to a system with hasMulti. The lock that it returns holds all of the names or none.
type multiSession interface {
	multi(names []string) mutex
}

// A sharedSession lets the application send a command of its own through the session's Redis client.
type sharedSession interface {
	ownCommand(ctx context.Context) error
}

type goRedisApplication struct{ rdb redis.UniversalClient }

func (a goRedisApplication) ownCommand(ctx context.Context) error {
	return a.rdb.Incr(ctx, "views").Err()
}

type rueidisApplication struct{ client rueidis.Client }

func (a rueidisApplication) ownCommand(ctx context.Context) error {
	return a.client.Do(ctx, a.client.B().Incr().Key("views").Build()).Error()
}

// A lockKind selects a semaphore or a lock of several names. The zero value selects a mutex.
type lockKind struct {
	Slots int `json:"slots,omitempty"`
	Names int `json:"names,omitempty"`
}

// newLock returns a lock of this kind. The scenario has chosen a system that has it.
func (k lockKind) newLock(s session, name string) mutex {
	switch {
	case k.Slots > 0:
		return s.(semaphoreSession).semaphore(name, k.Slots)
	case k.Names > 0:
		names := make([]string, k.Names)
		for i := range names {
			names[i] = fmt.Sprintf("%s:%d", name, i)
		}

		return s.(multiSession).multi(names)
	}

	return s.mutex(name)
}

type kind int

const (
	rawLoop kind = iota // the commands alone: a lower bound, not a library
	peer                // another library
	ours
)

// A system is one library in one setting.
type system struct {
	name    string
	kind    kind
	setting string
	raw     string   // the rawLoop with the same client
	sends   []string // commands that it sends outside of scripts, besides those in onTheWire
	open    func(addr string, ttl time.Duration) (session, error)
	keys    func(name string) []string // the server's keys of a held lock

	hasSemaphore, hasMulti bool
	isShared               bool // its sessions are sharedSessions
	onlyIfNamed            bool // it takes part only where the scenario or -systems names it
	needsReplicas          bool // it takes part only where the scenario names it
}

// allSystems returns all systems, in the order of the tables.
func allSystems() []system { return append(systems(), replicaSystems()...) }

// systems returns the systems that run on a single server, in the order of the tables.
func systems() []system {
	return slices.Concat(rawSystems(), scriptSystems(), sortedSetSystems(), redsyncSystems(), redislockSystems(), rueidislockSystems(), lockkeeperSystems())
}

// defaultSystems returns the names of the systems that take part unless others are named.
func defaultSystems() (names []string) {
	for _, sys := range systems() {
		if !sys.onlyIfNamed {
			names = append(names, sys.name)
		}
	}

	return names
}

// systemNamed returns the system of that name.
func systemNamed(name string) (system, error) {
	all := allSystems()
	i := slices.IndexFunc(all, func(s system) bool { return s.name == name })
	if i < 0 {
		var names []string
		for _, s := range all {
			names = append(names, s.name)
		}

		return system{}, fmt.Errorf("no system %q; there are %s", name, strings.Join(names, ", "))
	}

	return all[i], nil
}

// onTheWire reports whether clients of the system send this command. The server also counts the
// commands that scripts call. TestWireCommands checks that no system does both with one command.
func (s system) onTheWire(command string) bool {
	command, _, _ = strings.Cut(command, "|")
	switch command {
	case "eval", "evalsha", "fcall", "hello", "auth", "select", "client", "cluster", "script", "ping", "wait",
		"subscribe", "unsubscribe", "ssubscribe", "sunsubscribe", "psubscribe", "punsubscribe":
		return true
	}

	return slices.Contains(s.sends, command)
}

func oneKey(format string) func(name string) []string {
	return func(name string) []string { return []string{fmt.Sprintf(format, name)} }
}
