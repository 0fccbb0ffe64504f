package lockscmd

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/flate"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

const (
	// maxSorted is the most locks that ls sorts by default. Longer lists are streamed to bound memory use.
	maxSorted = 5000

	// streamBatchSize is how many locks are printed at a time while streaming.
	streamBatchSize = 100

	// maxRun is the size of each sorted run when sorting is required.
	maxRun = 50_000
)

// A lockList prints locks in batches.
type lockList struct {
	out     *bufio.Writer
	table   lockTable
	asJSON  bool
	inOrder bool               // sorts even more than maxSorted locks
	locks   []lockkeeper.Queue // not printed yet
	sorter  lockSorter         // holds the earlier locks
	before  string             // the JSON separator to print before the next lock
}

func newLockList(w io.Writer, screen *cli.Screen, order string, asJSON, inOrder bool) *lockList {
	return &lockList{out: bufio.NewWriter(w), table: lockTable{screen: screen}, asJSON: asJSON, inOrder: inOrder,
		sorter: lockSorter{compare: compareLocks(order)}, before: "[\n"}
}

func (l *lockList) add(q lockkeeper.Queue) error {
	var err error
	switch n := len(l.locks); {
	case l.inOrder && n == maxRun:
		err = l.sorter.add(l.locks)
	case !l.inOrder && (n == maxSorted || n == streamBatchSize && l.table.hasStarted()):
		err = l.print(l.locks)
	default:
		l.locks = append(l.locks, q)
		return nil
	}

	l.locks = append(slices.Delete(l.locks, 0, len(l.locks)), q)
	return err
}

// finish prints the remaining locks. If the table is empty, it prints the message none.
func (l *lockList) finish(none string) error {
	if !l.table.hasStarted() {
		slices.SortFunc(l.locks, l.sorter.compare)
	}

	if len(l.sorter.runs) > 0 {
		if err := l.sorter.add(l.locks); err != nil {
			return err
		}

		l.locks = nil
	}

	for len(l.sorter.runs) > 0 {
		locks, err := l.sorter.take(maxSorted)
		if err == nil {
			err = l.print(locks)
		}

		if err != nil {
			return err
		}
	}

	if err := l.print(l.locks); err != nil {
		return err
	}

	switch {
	case l.asJSON && l.before == "[\n":
		fmt.Fprintln(l.out, "[]")
	case l.asJSON:
		fmt.Fprintln(l.out, "\n]")
	case !l.table.hasStarted():
		fmt.Fprintln(l.out, none)
	}

	return l.out.Flush()
}

// print prints locks as table rows, or as JSON array elements with one per line.
func (l *lockList) print(locks []lockkeeper.Queue) error {
	if !l.asJSON {
		if len(locks) > 0 {
			l.table.print(l.out, locks)
		}

		return l.out.Flush()
	}

	for i := range locks {
		line, err := json.Marshal(monitor.NewLock(&locks[i]))
		if err != nil {
			return err
		}

		fmt.Fprintf(l.out, "%s%s", l.before, cli.EscapeJSON(line))
		l.before = ",\n"
	}

	return l.out.Flush()
}

// Values of --sort.
const (
	sortName = "name"
	sortAge  = "age"
)

// compareLocks returns the comparison function for a sort order. By age, foreign locks of unknown age sort first.
func compareLocks(order string) func(a, b lockkeeper.Queue) int {
	return func(a, b lockkeeper.Queue) int {
		if order == sortAge {
			if c := heldSince(&a).Compare(heldSince(&b)); c != 0 {
				return c
			}
		}

		return cmp.Compare(a.Name, b.Name)
	}
}

// heldSince returns when the oldest hold of a lock began.
func heldSince(q *lockkeeper.Queue) time.Time {
	if len(q.Holds) == 0 { // avoid allocating for mutexes, of which there may be millions
		return q.Holder.Since
	}

	return monitor.OldestHold(q).Holder.Since
}

// A lockSorter merge-sorts locks. It compresses its runs, because a million locks would otherwise take 700 MB.
type lockSorter struct {
	compare func(a, b lockkeeper.Queue) int
	runs    []*lockRun
}

// A lockRun is a sorted run of locks that is decoded sequentially.
type lockRun struct {
	first lockkeeper.Queue
	rest  *gob.Decoder
}

// add sorts locks and stores them as a new run. It doesn't retain the slice.
func (s *lockSorter) add(locks []lockkeeper.Queue) error {
	slices.SortFunc(locks, s.compare)
	var packed bytes.Buffer
	z, err := flate.NewWriter(&packed, flate.BestSpeed)
	if err != nil {
		return err
	}

	encoder := gob.NewEncoder(z)
	for i := range locks {
		if err := encoder.Encode(&locks[i]); err != nil {
			return err
		}
	}

	if err := z.Close(); err != nil {
		return err
	}

	run := &lockRun{rest: gob.NewDecoder(flate.NewReader(bytes.NewReader(bytes.Clone(packed.Bytes()))))}
	s.runs = append(s.runs, run)
	return run.next()
}

func (r *lockRun) next() error {
	r.first = lockkeeper.Queue{} // gob leaves out zero fields
	return r.rest.Decode(&r.first)
}

// take removes and returns up to limit locks in sorted order.
func (s *lockSorter) take(limit int) (locks []lockkeeper.Queue, err error) {
	for len(locks) < limit && len(s.runs) > 0 {
		run := slices.MinFunc(s.runs, func(a, b *lockRun) int { return s.compare(a.first, b.first) })
		locks = append(locks, run.first)
		if err := run.next(); errors.Is(err, io.EOF) {
			s.runs = slices.DeleteFunc(s.runs, func(other *lockRun) bool { return other == run })
		} else if err != nil {
			return nil, err
		}
	}

	return locks, nil
}
