package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Faults of a group: a primary fails, and another server takes its place.

func (n *nemesis) killPrimary() action {
	return n.failOver("primary killed", (*redistest.Server).Kill, func(s *redistest.Server) { s.Restart() })
}

func (n *nemesis) stopPrimary() action {
	return n.failOver("primary stopped", (*redistest.Server).Pause, (*redistest.Server).Resume)
}

func (n *nemesis) demotePrimary() action {
	return n.failOver("primary demoted", n.group.demote, func(*redistest.Server) {})
}

// cutPrimary splits the network: some workers reach only the old primary, and go on using it,
// while the others reach all servers.
func (n *nemesis) cutPrimary() action {
	var with []*slot
	slots := n.fleet.slots
	first := n.rng.IntN(len(slots))
	return n.failOver("primary cut off with some workers", func(s *redistest.Server) {
		for i := range len(slots) / 2 {
			if slot := slots[(first+i)%len(slots)]; slot.network.TryLock() {
				with = append(with, slot)
				slot.Redis.DropTrafficExcept(s.Addr())
			}
		}

		n.group.cutOff(s)
	}, func(*redistest.Server) {
		for _, slot := range with {
			slot.Redis.Heal()
			slot.network.Unlock()
		}
	})
}

// isFailover reports whether a kind of fault is a failover.
func isFailover(kind string) bool { return strings.HasPrefix(kind, "primary ") }

// failOver is a failover. The old primary stays broken for a while after another server has taken
// over, and then comes back. After that the workers use the locks for a while, so that the next
// failover finds some held.
func (n *nemesis) failOver(kind string, strike, undo func(*redistest.Server)) action {
	primaries := *n.group.primaries.Load()
	old, d := primaries[n.rng.IntN(len(primaries))], time.Duration(n.rng.Int64N(int64(n.Pause+2*time.Second)))
	if !n.serving.TryLock() {
		return action{}
	}

	return action{kind, "back " + d.String() + " after its successor", func(ctx context.Context) bool {
		defer n.serving.Unlock()

		began := monotonic()
		err := n.group.tb.Try(func() {
			defer undo(old)

			strike(old)
			n.awaitSuccessor(ctx, old)
			pause(ctx, d)
		})
		pause(ctx, time.Second) // the servers may notice by themselves
		err = errors.Join(err, n.group.tb.Try(n.group.heal))
		if err = errors.Join(err, n.noteLost(began)); err != nil {
			n.fail(fmt.Errorf("%s: %w", kind, err))
			return false
		}

		pause(ctx, n.Pause+time.Second)
		return true
	}}
}

// healGroup repairs the group, also after a failover that no fault has caused.
func (n *nemesis) healGroup() error {
	since := n.group.whole
	return errors.Join(n.group.tb.Try(n.group.heal), n.noteLost(since))
}

// awaitSuccessor waits until another server has become a primary.
func (n *nemesis) awaitSuccessor(ctx context.Context, old *redistest.Server) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()

	was := make(map[*redistest.Server]bool)
	for _, p := range *n.group.primaries.Load() {
		was[p] = true
	}

	for ctx.Err() == nil {
		for _, s := range n.group.servers {
			if was[s] {
				continue
			}

			short, cancel := context.WithTimeout(ctx, time.Second)
			of, err := n.group.primaryOf(short, s)
			cancel()
			if err == nil && of == "" {
				return
			}
		}

		pause(ctx, 20*time.Millisecond)
	}

	n.group.tb.Fatalf("no server has taken over from %s", old.Addr())
}

// noteLost writes down the locks of answered writes that were lost in the failovers since the
// group was last whole. It is whole again now. The cause of a failover does not matter: on a busy
// machine the servers start some by themselves.
func (n *nemesis) noteLost(began int64) error {
	marks := n.group.marks
	if err := n.group.look(); err != nil {
		return err
	}

	for _, s := range n.group.servers {
		next, err := n.group.successorOf(s)
		if err != nil {
			return err
		}

		lost, err := lostBy(s, next, marks, n.group.marks[next].file)
		if err != nil {
			return err
		}

		now := monotonic()
		for name, write := range lost {
			from := began
			if at := n.writtenAt(name, write); at > 0 {
				from = min(from, now-int64(time.Since(time.UnixMicro(at))))
			}

			n.journal.write(event{What: lostWrite, At: from, Until: now, Name: name, Text: strings.Join(write, " ")})
		}
	}

	return nil
}

// successorOf returns the primary that a server follows, or the server itself.
func (g *group) successorOf(s *redistest.Server) (*redistest.Server, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	of, err := g.primaryOf(ctx, s)
	for _, next := range *g.primaries.Load() {
		if next.PeerAddr() == of {
			return next, nil
		}
	}

	return s, err
}

// lostBy returns the writes of a server since the marks that are missing in the present file of
// its successor.
func lostBy(s, next *redistest.Server, marks map[*redistest.Server]mark, present string) (map[string][]string, error) {
	since := func(file string, of *redistest.Server) int64 {
		if file == marks[of].file {
			return marks[of].size
		}

		return 0
	}
	got, err := readWrites(present, since(present, next))
	if err != nil {
		return nil, err
	}

	files, err := writeFiles(s.Dir())
	if err != nil {
		return nil, err
	}

	lost := make(map[string][]string)
	for _, file := range files[max(0, slices.Index(files, marks[s].file)):] {
		if file == present {
			continue
		}

		had, err := readWrites(file, since(file, s))
		if err != nil {
			return nil, err
		}

		for name, write := range lostWrites(had, got) {
			if lost[name] == nil {
				lost[name] = write
			}
		}
	}

	return lost, nil
}

// writtenAt returns the server's time in µs at which a write granted or renewed a lock, or 0.
func (r *round) writtenAt(name string, write []string) int64 {
	switch {
	case write[0] == "SET" && strings.HasPrefix(write[2], "lk1:"): // lk1:OWNER:FENCE:SINCE:LABEL
		return int64(digits(strings.SplitN(write[2], ":", 5)[3]))
	case write[0] == "PEXPIREAT":
		return int64(digits(write[2]))*1000 - r.ttl(name).Microseconds()
	}

	return 0
}

// lostWrites returns the locks with writes that one server had and another never got, each with
// the first of them. A replica gets the writes in order, so all writes after the last common one
// are lost.
func lostWrites(had, got [][]string) map[string][]string {
	after := make(map[string]int, len(got)) // the position after each unique write
	for i, write := range got {
		if isUnique(write) {
			after[strings.Join(write, " ")] = i + 1
		}
	}

	for i, write := range slices.Backward(had) {
		if next, isCommon := after[strings.Join(write, " ")]; isCommon {
			had, got = had[i+1:], got[next:]
			for len(had) > 0 && len(got) > 0 && slices.Equal(had[0], got[0]) {
				had, got = had[1:], got[1:]
			}

			break
		}
	}

	lost := make(map[string][]string)
	for _, write := range slices.Backward(had) {
		if len(write) > 1 && strings.Contains(write[1], lockkeeper.DefaultPrefix) {
			lost[lockOfAny(write[1])] = write
		}
	}

	return lost
}

// isUnique reports whether a write can't occur twice, nor on two servers: it has the random owner of a lock.
// Two primaries can write the same time in the same millisecond.
func isUnique(write []string) bool {
	return len(write) > 2 && write[0] == "SET" && strings.HasPrefix(write[2], "lk1:")
}

// lockOfAny returns the lock to which a key belongs.
func lockOfAny(key string) string {
	key, _, _ = strings.Cut(key, ":lk-")
	key = strings.TrimSuffix(key, logSuffix)
	if strings.HasPrefix(key, "{") {
		key = strings.Trim(key, "{}")
	}

	return lockOf(key)
}

// readWrites returns the commands in a server's file from a position on. It leaves out a last
// command that is incomplete.
func readWrites(file string, from int64) (writes [][]string, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	if _, err := f.Seek(from, io.SeekStart); err != nil {
		return nil, err
	}

	r := bufio.NewReader(f)
	number := func(kind string) (n int) {
		var line string
		if line, err = r.ReadString('\n'); err == nil {
			n, err = strconv.Atoi(strings.TrimSpace(strings.TrimPrefix(line, kind)))
		}

		return n
	}
	for {
		write := make([]string, number("*"))
		for i := range write {
			word := make([]byte, number("$")+2)
			if err == nil {
				_, err = io.ReadFull(r, word)
			}

			write[i] = string(word[:len(word)-2])
		}

		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return writes, nil
		}

		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}

		writes = append(writes, write)
	}
}
