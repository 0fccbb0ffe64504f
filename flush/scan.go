package flush

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A ScanResult is the result of one scan of all keys of a mapping, see Mapping.Scan.
type ScanResult struct {
	Table   string        `json:"table"`
	At      time.Time     `json:"at"` // when it ended, by the process's clock
	Took    time.Duration `json:"took"`
	Keys    int           `json:"keys"`              // that exist
	Changed int           `json:"changed"`           // that the scan has marked
	Gone    int           `json:"gone"`              // that have disappeared since the last scan
	Deleted int           `json:"deleted"`           // of these, those whose rows are deleted
	Refused bool          `json:"refused,omitempty"` // more have disappeared than one scan may delete, so it deletes none
	Trouble string        `json:"trouble,omitempty"`
}

// Scan compares all keys of one table's mapping with their digests, and marks those that differ, see
// Mapping.Scan. The active process also does it on schedule. While the job holds or is loaded, the error
// matches ErrPaused.
func (e *Engine) Scan(ctx context.Context, table string) (ScanResult, error) {
	routes, err := e.routesOf(table)
	if err != nil || table == "" {
		return ScanResult{Table: table}, errNoTable(table)
	}
	results, errs := e.scanAll(ctx, routes, e.settleGone)
	return results[0], errs[0]
}

// scanAll is Scan for several mappings in one walk. An error of one mapping, such as a missing
// right, does not hold up the others. settle deals with the keys that have disappeared.
func (e *Engine) scanAll(ctx context.Context, routes []*route, settle goneHandler) ([]ScanResult, []error) {
	began := time.Now()
	results, errs := make([]ScanResult, len(routes)), make([]error, len(routes))
	failed := e.prepareScan(ctx, routes)
	if failed == nil {
		failed = e.walk(ctx, routes, func(r *route, keys []string, _ float64) error {
			if i := slices.Index(routes, r); errs[i] == nil {
				errs[i] = e.scanKeys(ctx, r, keys, &results[i])
			}
			return ctx.Err()
		})
	}
	for i, r := range routes {
		if errs[i] == nil {
			errs[i] = failed
		}
		if errs[i] == nil {
			errs[i] = e.scanGone(ctx, r, settle, &results[i])
		}
		results[i].Table = r.Table
		results[i].At, results[i].Took = time.Now().UTC().Truncate(time.Millisecond), time.Since(began).Round(time.Millisecond)
	}
	return results, errs
}

// prepareScan returns an error if the job holds. Otherwise it tells the workers which tables have digests.
func (e *Engine) prepareScan(ctx context.Context, routes []*route) error {
	c, err := e.checkIntact(ctx, nil)
	for _, r := range routes {
		if err == nil && !c.HasDigests(r.Table) {
			err = e.ledger.AnnounceDigests(ctx, r.Table)
		}
	}
	return err
}

// scanKeys compares keys with their digests, and marks those that differ.
func (e *Engine) scanKeys(ctx context.Context, r *route, keys []string, result *ScanResult) error {
	var digests []ledger.Digest
	for len(keys) > 0 {
		values, err := e.readSome(ctx, e.someValues, r, keys, scriptBytes)
		if err != nil {
			return err
		}
		for i, v := range values {
			if v != nil {
				digests = append(digests, ledger.Digest{Key: keys[i], Sum: r.digest(v)})
			}
		}
		keys = keys[len(values):]
	}
	result.Keys += len(digests)
	changed, err := e.ledger.RecordScanned(ctx, r.Table, digests)
	result.Changed += changed
	return err
}

// digest returns the digest of a value. Redis stores it, so a new way to compute it would flush
// every key again.
func (r *route) digest(value any) string {
	list, ok := value.([]any)
	if !ok {
		return fmt.Sprint("a ", value) // its type; the key is parked when it is read
	}
	if r.element != nil && r.source() != Streams {
		if n := number(list[0]); n > int64(r.limit()) {
			return fmt.Sprint("too many: ", n)
		}
		list = list[1:]
	}
	if r.source() == Sets { // a set has no order
		list = slices.Clone(list)
		slices.SortFunc(list, func(a, b any) int {
			one, _ := a.(string)
			other, _ := b.(string)
			return strings.Compare(one, other)
		})
	}
	if r.source() == SortedSets {
		return sumOf(list, shortScore) + "|" + sumOf(list, longScore) // the script takes the one that fits the server's version
	}
	return sumOf(list, nil)
}

// sumOf returns the digest of a list of values. Unless score is nil, it converts every second one.
func sumOf(list []any, score func(text string) string) string {
	text := make([]byte, 0, 256)
	for i, v := range list {
		if v == nil {
			text = append(text, '-')
			continue
		}
		one := value.Spell(v)
		if score != nil && i%2 == 1 {
			one = score(one)
		}
		text = append(append(strconv.AppendInt(text, int64(len(one)), 10), ':'), one...)
	}
	sum := sha1.Sum(text)
	return hex.EncodeToString(sum[:10])
}

// goneKeys are the keys of a mapping that have a digest, and should have none.
type goneKeys struct {
	known    int      // how many keys the mapping had before
	fresh    []string // have disappeared since the last scan
	deleting []string // an earlier scan has marked them as deleted
	foreign  []string // belong to another mapping or to none, since the mappings were edited
}

// A goneHandler deals with the keys that a scan has found missing.
type goneHandler func(ctx context.Context, r *route, gone goneKeys, result *ScanResult) error

// scanGone finds the keys that have disappeared since the last scan, and passes them to settle, unless
// there are too many or Redis has lost them.
func (e *Engine) scanGone(ctx context.Context, r *route, settle goneHandler, result *ScanResult) error {
	gone, err := e.findGone(ctx, r)
	if err != nil {
		return err
	}
	if _, err := e.checkIntact(ctx, remoteSlots(e.layout, gone.fresh, func(key string) string { return key })); err != nil {
		return err
	}
	result.Gone = len(gone.fresh)
	if r.ScanDeletes > 0 && float64(result.Gone) > r.ScanDeletes*float64(gone.known) {
		result.Refused = true
		return nil
	}
	return settle(ctx, r, gone, result)
}

// settleGone marks missing keys as deleted if the mapping allows it. Otherwise it forgets them.
func (e *Engine) settleGone(ctx context.Context, r *route, gone goneKeys, result *ScanResult) (err error) {
	sum := ledger.SumForget
	if r.ScanDeletes > 0 {
		sum = ledger.SumGone
	}
	if sink, ok := e.sink.(deleteChecker); ok && r.ScanDeletes > 0 && len(gone.fresh) > 0 {
		if err := sink.checkDeletes(ctx, r); err != nil {
			return err
		}
	}
	var digests []ledger.Digest
	for _, key := range slices.Concat(gone.fresh, gone.deleting) {
		digests = append(digests, ledger.Digest{Key: key, Sum: sum})
	}
	for _, key := range gone.foreign {
		digests = append(digests, ledger.Digest{Key: key, Sum: ledger.SumForget})
	}
	result.Deleted, err = e.ledger.RecordScanned(ctx, r.Table, digests)
	return err
}

// A deleteChecker is a Sink that knows whether two keys can have the same row.
type deleteChecker interface {
	checkDeletes(ctx context.Context, r *route) error
}

// findGone looks at all keys that have a digest.
func (e *Engine) findGone(ctx context.Context, r *route) (goneKeys, error) {
	var gone goneKeys
	seen := make(map[string]bool) // HSCAN can return a field twice
	err := e.eachFields(ctx, e.keys.Digests(r.Table), func(fields, values []string) error {
		var names, digests []string
		for i, name := range fields {
			if owner, _ := e.route(name); owner != r {
				gone.foreign = append(gone.foreign, name)
				continue
			}
			names, digests = append(names, name), append(digests, values[i])
		}
		states, err := e.states(ctx, names)
		for i, state := range states {
			switch {
			case state.there:
				gone.known++
			case ledger.IsGone(digests[i]):
				gone.deleting = append(gone.deleting, names[i])
			case !seen[names[i]]:
				gone.known++
				gone.fresh, seen[names[i]] = append(gone.fresh, names[i]), true
			}
		}
		return err
	})
	return gone, err
}

// A Resync says what Engine.Resync did.
type Resync struct {
	Keys   int `json:"keys"`   // that the walk has found
	Marked int `json:"marked"` // that had no mark before
}

// Resync marks all keys of one table's mapping, or with "" of all mappings, so that they are
// flushed again, and streams from their first entry on. Rows without a key stay as they are.
// progress, which may be nil, is called from time to time.
func (e *Engine) Resync(ctx context.Context, table string, progress func(Progress)) (Resync, error) {
	var total Resync
	routes, err := e.routesOf(table)
	if err != nil {
		return total, err
	}
	err = e.walk(ctx, routes, func(r *route, keys []string, share float64) error {
		if err := e.rewindAll(ctx, r, keys); err != nil {
			return err
		}
		n, err := e.touchAll(ctx, r.Table, keys, "U")
		total.Keys += len(keys)
		total.Marked += n
		if progress != nil {
			progress(Progress{Table: r.Table, Done: total.Keys, Share: share})
		}
		return err
	})
	return total, err
}

// rewindAll has the worker read streams from their first entry on.
func (e *Engine) rewindAll(ctx context.Context, r *route, keys []string) error {
	if r.source() != Streams {
		return nil
	}
	args := make([]string, 0, 2*len(keys))
	for _, key := range keys {
		args = append(args, key, "0-0")
	}
	_, err := e.eval(ctx, rewindScript, []string{e.keys.Cursors}, args...)
	return err
}

// routesOf returns the route of a table, or with "" all routes.
func (e *Engine) routesOf(table string) ([]*route, error) {
	if table == "" {
		return e.routes, nil
	}
	for _, r := range e.routes {
		if r.Table == table {
			return []*route{r}, nil
		}
	}
	return nil, errNoTable(table)
}

// A keyState is what Redis knows about a key, besides its value.
type keyState struct {
	there  bool
	marked bool // it has changed, and is not flushed yet
	parked bool
}

// markedKeys returns the first keys for the script marked.lua.
func (e *Engine) markedKeys() []string {
	k := e.keys
	return []string{k.Dirty, k.Versions, k.Parked, k.Changed, k.Deleted}
}

// states returns the states of keys.
func (e *Engine) states(ctx context.Context, names []string) ([]keyState, error) {
	states := make([]keyState, 0, len(names))
	for len(names) > 0 {
		n, remote := e.layout.alike(names)
		keys, args := e.markedKeys(), []string(nil)
		if remote {
			there, err := e.areThere(ctx, names[:n])
			if err != nil {
				return nil, err
			}
			for i, name := range names[:n] {
				args = append(args, name, there[i])
			}
		} else {
			keys = append(keys, names[:n]...)
		}
		values, err := e.list(ctx, markedScript, keys, n, args...)
		if err != nil {
			return nil, err
		}
		if len(values) != n {
			return nil, unexpected(values)
		}
		for _, v := range values {
			bits := number(v)
			states = append(states, keyState{there: bits&1 != 0, marked: bits&2 != 0, parked: bits&4 != 0})
		}
		names = names[n:]
	}
	return states, nil
}
