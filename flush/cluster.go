package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// On a Redis Cluster, the keys of a job are in one hash slot. A script can also use the data keys
// of that slot. All others are remote: each needs a request of its own, and can't be changed and
// marked in one step.

// ErrCluster means that a job or a write needs keys of different hash slots in one step, which a
// Redis Cluster refuses. Nothing was written.
var ErrCluster = errors.New("flush: not possible on a Redis Cluster")

// CheckCluster returns nil if the job can flush the mapping on a Redis Cluster: its keys have the
// hash tag of the job's own keys, or the mapping has a Scan. Otherwise the error matches ErrCluster
// and says what to do.
func (k Keys) CheckCluster(m *Mapping) error {
	p, err := parsePattern(m.Keys)
	if err != nil || m.Scan > 0 || p.outside(core.Slot(k.Dirty)) == "" {
		return err
	}
	tag := core.HashTag(k.Dirty)
	return fmt.Errorf("%w: mapping of %q: a change can only be marked if the key has the hash tag {%s}. "+
		"Rename the keys to fit %q, or give the mapping a scan", ErrCluster, m.Keys, tag, "{{"+tag+"}}:"+m.Keys)
}

// outside returns a key that matches the pattern and is not in the slot, or "" if all are in it.
func (p *pattern) outside(slot uint16) string {
	for _, part := range []string{"1", "2", "3"} { // one may be in the slot by chance
		if key := p.key(slices.Repeat([]string{part}, len(p.parts))); core.Slot(key) != slot {
			return key
		}
	}
	return ""
}

// A layout says in which slots data keys are, compared with the job's own keys.
type layout struct {
	state   atomic.Int32
	slot    uint16 // of the job's own keys
	outside string // a data key in another slot; "" if the mappings have none
	refusal error  // why the mappings can't be used on a cluster, or nil

	tagOf       func(slot uint16) string // see source.SlotTags
	noWitnesses atomic.Bool              // the user of Redis may not write them
	planting    chan struct{}            // full while a goroutine writes them
}

const (
	layoutUnknown int32 = iota
	layoutSingle
	layoutCluster // or all keys are in one slot, so that a cluster makes no difference
)

func newLayout(k Keys, routes []*route) *layout {
	l := &layout{slot: core.Slot(k.Dirty), tagOf: source.SlotTags(k.prefix), planting: make(chan struct{}, 1)}
	var errs []error
	for _, r := range routes {
		if key := r.pattern.outside(l.slot); key != "" {
			l.outside = key
		}
		errs = append(errs, k.CheckCluster(r.Mapping))
	}
	l.refusal = errors.Join(errs...)
	return l
}

// isRemote reports whether a key is in another slot of a cluster than the job's own keys.
func (l *layout) isRemote(key string) bool {
	return l.state.Load() == layoutCluster && core.Slot(key) != l.slot
}

// hasRemoteKeys reports whether a mapping can have remote keys.
func (l *layout) hasRemoteKeys() bool { return l.state.Load() == layoutCluster && l.outside != "" }

// keyInSlot returns the name of a key of the job that is in the given slot.
func (e *Engine) keyInSlot(slot uint16, suffix string) string {
	return e.layout.tagOf(slot) + ":flush:" + e.cfg.Job + ":" + suffix
}

// alike returns how many of the first keys are remote, or how many are not.
func (l *layout) alike(keys []string) (n int, remote bool) {
	if l.state.Load() != layoutCluster {
		return len(keys), false
	}
	remote = l.isRemote(keys[0])
	n = slices.IndexFunc(keys, func(key string) bool { return l.isRemote(key) != remote })
	if n < 0 {
		n = len(keys)
	}
	return n, remote
}

// hasOneAddress reports whether the client knows only one server. There may be slots behind it all the same, as
// with Redis Enterprise.
func (e *Engine) hasOneAddress() bool {
	one, ok := e.conn.(lockkeeper.OneServer)
	return ok && one.OneServer()
}

// checkCluster refuses mappings that a cluster can't flush, before anything is written.
func (e *Engine) checkCluster(ctx context.Context) error {
	if e.hasOneAddress() {
		return nil
	}
	return e.locate(ctx)
}

// locate finds out whether Redis has hash slots. It has to be called before a request with data keys. It
// returns an error if the mappings can't be used on a cluster.
func (e *Engine) locate(ctx context.Context) error {
	l := e.layout
	if l.state.Load() == layoutUnknown {
		state, err := e.probeSlots(ctx)
		if err != nil {
			return err
		}
		l.state.Store(state)
	}
	if l.state.Load() == layoutSingle || e.hasOneAddress() {
		return nil
	}
	return l.refusal
}

// probeSlots asks Redis for keys of two slots at once.
func (e *Engine) probeSlots(ctx context.Context) (state int32, err error) {
	if e.layout.outside == "" && !e.hasOneAddress() {
		return layoutCluster, nil
	}
	// The user may lack the right to a key that was made up, so there are two candidates.
	for _, key := range []string{e.layout.outside, e.keys.prefix + "flush"} {
		if key == "" {
			continue
		}
		switch err = source.TryTogether(ctx, e.runScript, e.keys.Dirty, key); {
		case err == nil:
			return layoutSingle, nil
		case inSeveralSlots(err):
			_, err := e.clusterConn()
			return layoutCluster, err
		case !e.hasOneAddress() || !script.Denied(err.Error()):
			return layoutUnknown, err
		}
	}
	return layoutSingle, nil // as the client says; if it is wrong, reads fail with CROSSSLOT
}

// inSeveralSlots reports whether a request was refused because its keys are in several slots: by
// the server, or by rueidis and valkey-go, which panic.
func inSeveralSlots(err error) bool {
	var reply *lockkeeper.ReplyError
	if errors.As(err, &reply) {
		return strings.Contains(reply.Message, "CROSSSLOT") // Redis Enterprise puts ERR before it
	}
	var panicked *script.PanicError
	return errors.As(err, &panicked) && strings.Contains(fmt.Sprint(panicked.Value), "key slots")
}

// A clusterConn has the optional interfaces of a Conn that a job needs on a cluster.
type clusterConn interface {
	lockkeeper.Scanner
	lockkeeper.Commander
}

func (e *Engine) clusterConn() (clusterConn, error) {
	conn, ok := e.conn.(clusterConn)
	if !ok {
		return nil, fmt.Errorf("%w: the Conn (%T) has to be a lockkeeper.Scanner and a lockkeeper.Commander", ErrCluster, e.conn)
	}
	return conn, nil
}

// mostRemote is how many remote keys are requested at the same time.
const mostRemote = 32

// eachRemote sends a request for each key, and returns the answers in the same order.
func eachRemote[K, T any](keys []K, ask func(key K) (T, error)) ([]T, error) {
	answers, errs := make([]T, len(keys)), make([]error, len(keys))
	for first := 0; first < len(keys); first += mostRemote {
		var requests sync.WaitGroup
		last := min(first+mostRemote, len(keys))
		for i := first; i < last; i++ {
			requests.Go(func() { answers[i], errs[i] = ask(keys[i]) })
		}
		requests.Wait()
		for _, err := range errs[first:last] {
			if err != nil {
				return nil, err
			}
		}
	}
	return answers, nil
}

// askBySlot calls ask for items that one request may have: once for all whose keys are not remote, and once
// for each remote one. ask returns an answer for each item, and so does askBySlot.
func askBySlot[K, T any](l *layout, items []K, keyOf func(K) string, ask func(items []K) ([]T, error)) ([]T, error) {
	var local, remote []K
	for _, item := range items {
		if l.isRemote(keyOf(item)) {
			remote = append(remote, item)
		} else {
			local = append(local, item)
		}
	}
	ofLocal, err := ask(local)
	if err != nil || remote == nil {
		return ofLocal, err
	}
	ofRemote, err := eachRemote(remote, func(item K) ([]T, error) { return ask([]K{item}) })
	if err != nil {
		return nil, err
	}
	answers := make([]T, len(items))
	for i, item := range items {
		if l.isRemote(keyOf(item)) {
			answers[i], ofRemote = ofRemote[0][0], ofRemote[1:]
		} else {
			answers[i], ofLocal = ofLocal[0], ofLocal[1:]
		}
	}
	return answers, nil
}

// A reader returns the values of the first keys: of one at least, and of the next ones while they
// fit into most bytes.
type reader func(ctx context.Context, r *route, keys []string, most int) ([]any, error)

// readSome has a reader read the first keys. Each remote key gets its own request.
func (e *Engine) readSome(ctx context.Context, read reader, r *route, keys []string, most int) ([]any, error) {
	n, remote := e.layout.alike(keys)
	if !remote {
		return read(ctx, r, keys[:n], most)
	}
	n = min(n, mostRemote)
	if r.source() != Streams && !r.small.Load() { // many large values at once would need much memory
		n = 1
	}
	return eachRemote(keys[:n], func(key string) (any, error) {
		values, err := read(ctx, r, []string{key}, max(1, most/n))
		if err != nil {
			return nil, err
		}
		return values[0], nil
	})
}

// areThere returns "1" for each remote key that exists, and "0" for the others.
func (e *Engine) areThere(ctx context.Context, keys []string) ([]string, error) {
	conn, err := e.clusterConn()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, evalMost)
	defer cancel()
	return eachRemote(keys, func(key string) (string, error) {
		var reply any
		err := script.Catch(func() (err error) {
			reply, err = conn.Command(ctx, "EXISTS", key)
			return err
		})
		if err != nil {
			return "", fmt.Errorf("flush: job %q: Redis: %w", e.cfg.Job, err)
		}
		return formatInt(number(reply)), nil
	})
}

// remoteSlots returns the slots of the items whose keys are remote, each once.
func remoteSlots[K any](l *layout, items []K, keyOf func(K) string) []uint16 {
	var slots []uint16
	for _, item := range items {
		if key := keyOf(item); l.isRemote(key) {
			slots = append(slots, core.Slot(key))
		}
	}
	slices.Sort(slots)
	return slices.Compact(slots)
}
