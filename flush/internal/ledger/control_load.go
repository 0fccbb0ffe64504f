package ledger

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Workers must not write while flush load is filling Redis from the database. The load therefore holds a
// lease, stored as an ID and an expiry time in one field of the control hash.
// The expiry is measured by the Redis server's clock (Control.now).

// loadTTL is how long workers wait for a load that has stopped renewing its lease.
const loadTTL = 30 * time.Second

// ErrLoadLost means that a load has lost its lease, and must be repeated.
var ErrLoadLost = errors.New("flush: the load was cut short: Redis has lost data again, " +
	"another load or resume --accept-empty has taken its place, " +
	"or it has stalled for " + loadTTL.String() + "; repeat it")

// IsLoading reports whether a load keeps the workers from writing.
func (c Control) IsLoading() bool {
	_, expiry, _ := strings.Cut(c.fields[fieldLoad], " ")
	return c.now < script.Number(expiry)
}

// LoadEpoch returns the epoch that the last load has claimed. The database refuses earlier epochs.
func (c Control) LoadEpoch() int64 { return script.Number(c.fields[fieldLoadEpoch]) }

// LoadedMappings returns the names of the mappings that were loaded during this halt.
func (c Control) LoadedMappings() []string { return decodeRecord[[]string](c.fields[fieldLoaded]) }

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

// Renew extends the lease, or returns ErrLoadLost.
func (lease *LoadLease) Renew(ctx context.Context) error {
	_, err := lease.renewAndEdit(ctx, func(Control) {})
	return err
}

// RecordEpoch tells the workers which epoch the load has claimed.
func (lease *LoadLease) RecordEpoch(ctx context.Context, epoch int64) (Control, error) {
	return lease.renewAndEdit(ctx, func(c Control) {
		c.fields[fieldLoadEpoch] = strconv.FormatInt(epoch, 10)
	})
}

// RecordLoaded records the names of the mappings that were loaded during the halt.
func (lease *LoadLease) RecordLoaded(ctx context.Context, mappingNames []string) error {
	_, err := lease.renewAndEdit(ctx, func(c Control) {
		c.fields[fieldLoaded] = encodeRecord(mappingNames)
	})
	return err
}

// EndHalt ends the job's halt, provided that the load still holds its lease.
func (lease *LoadLease) EndHalt(ctx context.Context) error {
	_, err := lease.renewAndEdit(ctx, Control.endHalt)
	return err
}

// Release releases the lease.
func (lease *LoadLease) Release(ctx context.Context) error {
	_, err := lease.renewAndEdit(ctx, func(c Control) {
		c.fields[fieldLoad] = ""
	})
	return err
}

// renewAndEdit extends the lease and applies edit in one atomic step, or returns ErrLoadLost.
func (lease *LoadLease) renewAndEdit(ctx context.Context, edit func(Control)) (Control, error) {
	return lease.ledger.tryUpdate(ctx, func(c Control) error {
		if !lease.isRenewable(c) {
			return ErrLoadLost
		}
		lease.extend(c)
		edit(c)
		return nil
	})
}

// isRenewable reports whether the lease still belongs to this load, and the workers are still kept from
// writing.
func (lease *LoadLease) isRenewable(c Control) bool {
	if !strings.HasPrefix(c.fields[fieldLoad], lease.id) {
		return false
	}
	// No worker writes during a halt, so even an expired lease can then be renewed.
	return c.IsLoading() || c.IsHalted()
}

// extend sets the lease field to "ID EXPIRY", where the expiry is loadTTL from now, in Unix microseconds.
func (lease *LoadLease) extend(c Control) {
	expiry := c.now + loadTTL.Microseconds()
	c.fields[fieldLoad] = lease.id + " " + strconv.FormatInt(expiry, 10)
}
