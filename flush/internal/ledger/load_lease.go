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

// Workers must not write while flush load is filling Redis from the database. The load therefore holds a lease, stored as
// an ID and an expiry time in one field of the control hash.

// loadTTL is how long workers wait for a load that has stopped renewing its lease.
const loadTTL = 30 * time.Second

// ErrLoadLost means that a load has lost its lease, and must be repeated.
var ErrLoadLost = errors.New("flush: the load was cut short: Redis has lost data again, another load or resume --accept-empty " +
	"has taken its place, or it has stalled for " + loadTTL.String() + "; repeat it")

// IsLoading reports whether a load keeps the workers from writing.
func (c Control) IsLoading() bool {
	_, end, _ := strings.Cut(c.fields[fieldLoad], " ")
	return c.now < script.Number(end)
}

// LoadEpoch returns the epoch that the last load has claimed. The database refuses earlier epochs.
func (c Control) LoadEpoch() int64 { return script.Number(c.fields[fieldLoadEpoch]) }

// LoadedTables returns the names of the mappings that were loaded during this halt.
func (c Control) LoadedTables() []string { return decodeRecord[[]string](c.fields[fieldLoaded]) }

// A LoadLease keeps the workers from writing while a load runs.
type LoadLease struct {
	ledger *Ledger
	id     string
}

// BeginLoad acquires the lease. It preempts any other load, which may have been killed.
func (l *Ledger) BeginLoad(ctx context.Context) (*LoadLease, error) {
	lease := &LoadLease{ledger: l, id: rand.Text()}
	_, err := l.update(ctx, lease.extend)
	return lease, err
}

// extend sets the lease field to "ID EXPIRY", where the expiry is loadTTL from now, in Unix microseconds.
func (s *LoadLease) extend(c Control) {
	c.fields[fieldLoad] = s.id + " " + strconv.FormatInt(c.now+loadTTL.Microseconds(), 10)
}

// update extends the lease and applies edit. No worker writes during a halt, so an expired lease can then still be renewed.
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

// RecordLoaded records the names of the mappings that were loaded during the halt.
func (s *LoadLease) RecordLoaded(ctx context.Context, mappingNames []string) error {
	_, err := s.update(ctx, func(c Control) { c.fields[fieldLoaded] = encodeRecord(mappingNames) })
	return err
}

// EndHalt ends the job's halt, provided that the load still holds its lease.
func (s *LoadLease) EndHalt(ctx context.Context) error {
	_, err := s.update(ctx, Control.endHalt)
	return err
}

// Release releases the lease.
func (s *LoadLease) Release(ctx context.Context) error {
	_, err := s.update(ctx, func(c Control) { c.fields[fieldLoad] = "" })
	return err
}
