package ledger

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Every worker, also of a released version, writes the identity of its database to Redis before it claims
// the job in the database. So if the database has a claim and Redis has no identity, Redis has lost the
// job's data. That covers the slot of the job's own keys. Each other slot of a cluster has a witness key.

// Database returns the identity of the job's database, or "".
func (c Control) Database() string {
	return strings.TrimSuffix(c.fields[fieldDatabase], needsNewVersion)
}

// With this text after the identity, released versions find another database than theirs, and don't stand for election.
const needsNewVersion = " (the job has mappings that need a newer version of Lockkeeper)"

// ExcludeOldVersions keeps the workers of released versions from the job, or admits them again. seen is a recent
// state of the hash control.
func (l *Ledger) ExcludeOldVersions(ctx context.Context, seen Control, excludes bool) error {
	if seen.Database() == "" || strings.HasSuffix(seen.fields[fieldDatabase], needsNewVersion) == excludes {
		return nil
	}
	_, err := l.update(ctx, func(c Control) {
		if c.fields[fieldDatabase] = c.Database(); excludes && c.Database() != "" {
			c.fields[fieldDatabase] += needsNewVersion
		}
	})
	return err
}

// IsLost reports whether Redis has lost the job's own keys so that the job has to halt, and no process has dealt with
// that yet. e is what the caller knows about missing keys.
func (l *Ledger) IsLost(ctx context.Context, c Control, claimed bool, e flushstate.LossEvidence) (bool, error) {
	if !c.isMissing(claimed) {
		return false, nil
	}
	verdict, last, err := l.judgeMissingControl(ctx, e)
	return err == nil && (verdict == flushstate.HaltJob || (verdict == flushstate.GoOn && last.IsOnHold())), err
}

// judgeMissingControl returns the verdict, and the hash control as this process has last read it.
func (l *Ledger) judgeMissingControl(ctx context.Context, e flushstate.LossEvidence) (verdict flushstate.Verdict, last Control, err error) {
	missing := *cmp.Or(e.MissingKeys, &flushstate.MissingKeys{})
	e.MissingKeys = &missing
	if remembered := l.lastControl.Load(); remembered != nil { // another process can't know whether the hash had a halt or a pause
		last = *remembered
		missing.AreEvicted, err = l.isControlEvicted(ctx, last)
	}
	return flushstate.JudgeLoss(e), last, err
}

func (c Control) isMissing(claimed bool) bool {
	return claimed && c.Database() == "" && c.fields[fieldAccepted] == ""
}

// recoverControl gives a missing hash control its fields back if it was evicted, and otherwise begins a hold, unless the
// loss is harmless.
func (l *Ledger) recoverControl(ctx context.Context, c Control, e flushstate.LossEvidence) error {
	switch verdict, last, err := l.judgeMissingControl(ctx, e); {
	case err != nil:
		return err
	case verdict == flushstate.GoOn:
		c.restoreFields(last, "")
		c.acceptPositions()
	case verdict == flushstate.Report:
		c.restoreFields(last, fieldMeanings, fieldMappings, fieldTablePause, fieldFound, fieldProved, fieldFits)
		if last.IsPaused() {
			c.fields[fieldPause] = last.fields[fieldPause]
		}
		c.acceptEmptied(e.MissingKeys)
	default:
		c.restoreFields(last, fieldMeanings)
		c.beginHold(holdRecord{})
	}
	return nil
}

// RemembersControl reports whether this process has read the hash control before it was lost.
func (l *Ledger) RemembersControl() bool { return l.lastControl.Load() != nil }

// RemembersRestore reports whether the lost hash control had a restore that no operator has accepted.
func (l *Ledger) RemembersRestore() bool {
	last := l.lastControl.Load()
	return last != nil && last.RestoredAt() > 0
}

// restoreFields fills in the missing fields whose names have one of the prefixes.
func (c Control) restoreFields(from Control, prefixes ...string) {
	for name, value := range from.fields {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			c.fields[name] = cmp.Or(c.fields[name], value)
		}
	}
}

// acceptEmptied lets a job that only takes go on after a server was emptied, or has started empty. Nothing that is written
// can come back.
func (c Control) acceptEmptied(missing *flushstate.MissingKeys) {
	cause := "Redis has restarted without its data"
	if missing.AreFlushed {
		cause = "FLUSHDB or FLUSHALL has emptied Redis"
	}
	c.beginGeneration()
	c.fields[fieldWitnesses] = "" // the worker sets all witnesses again
	c.recordLoss(LossOfKeys, cause+", so the entries that were not written then are lost, "+
		"as is a pause that no worker had seen; the job goes on, because it only takes")
}

// A Binding says to which database a worker wants to bind the job.
type Binding struct {
	Identity    string
	Location    *flushstate.Location    // nil if the sink does not know it
	IsClaimed   bool                    // the database has a claim of the job
	IsAdopted   bool                    // it may replace another one
	Evidence    flushstate.LossEvidence // for the case that the job's keys are missing
	HasSeenKeys bool                    // they were not, so Evidence is empty
}

// fieldAdoptedAt has AdoptedAt, in microseconds.
const fieldAdoptedAt = "adopted-at"

// AdoptedAt returns when the job has last moved to a database with another identity, or the beginning of 1970.
func (c Control) AdoptedAt() time.Time {
	return time.UnixMicro(script.Number(c.fields[fieldAdoptedAt]))
}

// ErrOutdated means that Redis has lost the job's keys since a Binding was made.
var ErrOutdated = errors.New("flush: Redis has just lost the job's keys")

// ErrCopy means that BindDatabase has refused a location.
var ErrCopy = errors.New("the database is a copy")

// BindDatabase records the identity and the location of the job's database, unless Redis has another one that is not
// replaced. It begins a hold if the job's keys are lost, see IsLost.
func (l *Ledger) BindDatabase(ctx context.Context, b Binding) (Control, error) {
	return l.tryUpdate(ctx, func(c Control) error {
		locations := l.KnownLocations(c, b.Identity)
		if c.isMissing(b.IsClaimed) {
			if b.HasSeenKeys {
				return ErrOutdated
			}
			if err := l.recoverControl(ctx, c, b.Evidence); err != nil {
				return err
			}
		}
		if c.Database() != "" && c.Database() != b.Identity && b.IsAdopted {
			c.raiseField(fieldAdoptedAt)
		}
		if c.Database() == "" || b.IsAdopted {
			c.fields[fieldDatabase], c.fields[fieldAccepted] = b.Identity, ""
		}
		switch {
		case b.Location == nil || c.Database() != b.Identity:
		case b.IsAdopted || locations.Admits(*b.Location):
			c.fields[fieldLocations] = encodeRecord(locations.WithCurrent(*b.Location, b.IsAdopted, c.ReadAt()))
		default:
			return ErrCopy
		}
		return nil
	})
}

// A holdRecord has the JSON of a pause. Released versions know no hold, so it is also stored as a pause.
type holdRecord struct {
	Reason string    `json:"reason"`
	By     string    `json:"by"`
	Since  time.Time `json:"since"`

	// These are set if Redis has gone back in time.
	Lacks  int64         `json:"lacks,omitempty"`   // the time of the position that it lacks
	Lost   time.Duration `json:"lost,omitempty"`    // see flushstate.Rollback.Lost
	LostAt int64         `json:"lost_at,omitempty"` // about when it has begun to take writes again
}

const holdReason = "Redis has lost the job's data; run flush load or flush resume --accept-empty, with a version that has them"

func (c Control) hold() holdRecord { return decodeRecord[holdRecord](c.fields[fieldHold]) }

func (c Control) beginHold(record holdRecord) {
	record.Reason, record.By, record.Since = holdReason, "lockkeeper", c.ReadAt()
	c.fields[fieldHold] = cmp.Or(c.fields[fieldHold], encodeRecord(record))
	c.fields[fieldPause] = cmp.Or(c.fields[fieldPause], c.fields[fieldHold])
}

// HoldForRollback begins a hold because a server lacks a position. It does nothing if an operator has accepted a loss
// since seen was read.
func (l *Ledger) HoldForRollback(ctx context.Context, seen Control, r *flushstate.Rollback) (Control, error) {
	return l.update(ctx, func(c Control) {
		if c.AcceptedAt() == seen.AcceptedAt() && c.Database() != "" {
			c.beginHold(holdRecord{Lacks: max(1, r.Expected.At), Lost: r.Lost(), LostAt: min(c.now, max(r.Expected.At, r.Server.StartedBy))})
		}
	})
}

// endHold leaves the entries that a rollback has brought back to the halt of take, since only an operator may have them
// written twice.
func (c Control) endHold() {
	if (c.IsOnHold() && !c.HasGoneBack()) || c.Database() == "" {
		c.beginGeneration() // the parcels are lost too
	}
	c.acceptPositions()
	if !c.IsPaused() {
		c.fields[fieldPause] = ""
	}
	c.fields[fieldHold], c.fields[fieldLoaded] = "", ""
}

// IsOnHold reports whether a process has noticed that Redis lost the job's data, and no operator has decided yet.
func (c Control) IsOnHold() bool { return c.fields[fieldHold] != "" }

// HasGoneBack reports whether the job holds because Redis has older data than the rows, and not none.
func (c Control) HasGoneBack() bool { return c.IsOnHold() && c.hold().Lacks != 0 }

// HoldSince returns when the hold began.
func (c Control) HoldSince() time.Time { return c.hold().Since }

// LostWrites returns for how long Redis has lost its writes at most, and about when that has ended. They are zero unless
// Redis has gone back in time, and they are known.
func (c Control) LostWrites() (lost time.Duration, at time.Time) {
	record := c.hold()
	if record.LostAt > 0 {
		at = time.UnixMicro(record.LostAt).UTC()
	}
	return record.Lost, at
}

// AcceptLoss ends a hold and a load, and accepts a loss that no worker has noticed yet. An operator also accepts that
// entries are written twice after a rollback.
func (l *Ledger) AcceptLoss(ctx context.Context, isByOperator bool) (Control, error) {
	return l.update(ctx, func(c Control) {
		mayLackParcels := c.HasWitnesses() && c.fields[fieldRestored] == "" // the witnesses go, which would show an emptied primary
		if isByOperator && (c.HasGoneBack() || mayLackParcels) {
			c.beginGeneration()
		}
		c.acceptLoss()
	})
}

func (c Control) acceptLoss() {
	c.endHold()
	c.fields[fieldLoad], c.fields[fieldWitnesses] = "", "" // the worker sets all witnesses again
	if c.Database() == "" {
		c.fields[fieldAccepted] = "1"
	}
}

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

// LoadEpoch returns the epoch that the last load has claimed. The database refuses earlier terms.
func (c Control) LoadEpoch() int64 { return script.Number(c.fields[fieldLoadEpoch]) }

// LoadedTables returns the tables that were loaded during this hold.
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

// update extends the lease, and edits the fields. During a hold no worker writes, so a late renewal is good too.
func (s *LoadLease) update(ctx context.Context, edit func(Control)) (Control, error) {
	return s.ledger.tryUpdate(ctx, func(c Control) error {
		if !strings.HasPrefix(c.fields[fieldLoad], s.id) || (!c.IsLoading() && !c.IsOnHold()) {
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

// RecordLoaded records the tables that were loaded during the hold.
func (s *LoadLease) RecordLoaded(ctx context.Context, tables []string) error {
	_, err := s.update(ctx, func(c Control) { c.fields[fieldLoaded] = encodeRecord(tables) })
	return err
}

// EndHold ends the hold.
func (s *LoadLease) EndHold(ctx context.Context) error {
	_, err := s.update(ctx, Control.endHold)
	return err
}

// Release gives the lease up.
func (s *LoadLease) Release(ctx context.Context) error {
	_, err := s.update(ctx, func(c Control) { c.fields[fieldLoad] = "" })
	return err
}
