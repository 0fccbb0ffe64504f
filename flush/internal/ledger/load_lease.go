package ledger

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// While flush load fills Redis from the rows, the workers must not write. The load holds a lease for that: its ID and an
// expiry in a field of the job's control hash in Redis. An epoch is the number with which a writer claims the database.

// loadTTL is how long the workers wait for a load that gives no sign of life.
const loadTTL = 30 * time.Second

// ErrLoadLost means that a load can't rely on what it has done so far.
var ErrLoadLost = errors.New("flush: the load was cut short: Redis has lost data again, another load or resume --accept-empty " +
	"has taken its place, or it has stalled for " + loadTTL.String() + "; repeat it")

// IsLoading reports whether a load keeps the workers from writing.
func (c Control) IsLoading() bool {
	_, end, _ := strings.Cut(c.fields[fieldLoad], " ")
	return c.now < script.Number(end)
}

// LoadEpoch returns the epoch that the last load has claimed. The database refuses earlier epochs.
func (c Control) LoadEpoch() int64 { return script.Number(c.fields[fieldLoadEpoch]) }

// LoadedTables returns the tables that were loaded during this halt.
func (c Control) LoadedTables() []string { return decodeRecord[[]string](c.fields[fieldLoaded]) }

// A LoadLease keeps the workers from writing while a load runs.
type LoadLease struct {
	ledger *Ledger
	id     string
}

// BeginLoad takes the lease, also from another load, which may have been killed.
func (l *Ledger) BeginLoad(ctx context.Context) (*LoadLease, error) {
	lease := &LoadLease{l, rand.Text()}
	_, err := l.update(ctx, lease.extend)
	return lease, err
}

func (s *LoadLease) extend(c Control) {
	c.fields[fieldLoad] = s.id + " " + strconv.FormatInt(c.now+loadTTL.Microseconds(), 10)
}

// update extends the lease, and edits the fields. During a halt no worker writes, so a late renewal is good too.
func (s *LoadLease) update(ctx context.Context, edit func(Control)) (Control, error) {
	return s.ledger.tryUpdate(ctx, func(c Control) error {
		isOurs := strings.HasPrefix(c.fields[fieldLoad], s.id)
		workersMayWrite := !c.IsLoading() && !c.IsHalted()
		if !isOurs || workersMayWrite {
			return ErrLoadLost
		}
		s.extend(c)
		edit(c)
		return nil
	})
}

// Renew extends the lease, or returns ErrLoadLost.
func (s *LoadLease) Renew(ctx context.Context) error {
	_, err := s.update(ctx, func(Control) {})
	return err
}

// RecordEpoch tells the workers which epoch the load has claimed.
func (s *LoadLease) RecordEpoch(ctx context.Context, epoch int64) (Control, error) {
	return s.update(ctx, func(c Control) { c.fields[fieldLoadEpoch] = strconv.FormatInt(epoch, 10) })
}

// RecordLoaded records the tables that were loaded during the halt.
func (s *LoadLease) RecordLoaded(ctx context.Context, tables []string) error {
	_, err := s.update(ctx, func(c Control) { c.fields[fieldLoaded] = encodeRecord(tables) })
	return err
}

// EndHalt ends the halt.
func (s *LoadLease) EndHalt(ctx context.Context) error {
	_, err := s.update(ctx, Control.endHalt)
	return err
}

// Release gives the lease up.
func (s *LoadLease) Release(ctx context.Context) error {
	_, err := s.update(ctx, func(c Control) { c.fields[fieldLoad] = "" })
	return err
}
