package ledger

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Every worker, also of a released version, writes the identity of its database to Redis before it claims
// the job in the database. So if the database has a claim and Redis has no identity, Redis has lost the
// job's data. That covers the slot of the job's own keys. Each other slot of a cluster has a witness key.

// Database returns the identity of the job's database, or "".
func (c Control) Database() string { return c.Fields[fieldDatabase] }

// IsLost reports whether Redis has lost the job's own keys, and no process has dealt with that yet. claimed
// says whether the database has a claim of the job.
func (c Control) IsLost(claimed bool) bool {
	return claimed && c.Database() == "" && c.Fields[fieldAccepted] == ""
}

// BindDatabase records the identity of the job's database, unless Redis has another one and adopt is false.
// It begins a hold if the job's keys are lost, see Control.IsLost.
func (l *Ledger) BindDatabase(ctx context.Context, identity string, claimed, adopt bool) (Control, error) {
	return l.update(ctx, func(c Control) error {
		if c.IsLost(claimed) {
			c.beginHold()
		}
		if c.Database() == "" || adopt {
			c.Fields[fieldDatabase], c.Fields[fieldAccepted] = identity, ""
		}
		return nil
	})
}

// A holdRecord has the JSON of a pause. Released versions know no hold, so it is also stored as a pause.
type holdRecord struct {
	Reason string    `json:"reason"`
	By     string    `json:"by"`
	Since  time.Time `json:"since"`
}

const holdReason = "Redis has lost the job's data; run flush load or flush resume --accept-empty, with a version that has them"

func (c Control) beginHold() {
	text, _ := json.Marshal(holdRecord{holdReason, "lockkeeper", time.UnixMicro(c.Now).UTC()}) // it has only texts and a valid time
	c.Fields[fieldHold] = cmp.Or(c.Fields[fieldHold], string(text))
	c.Fields[FieldPause] = cmp.Or(c.Fields[FieldPause], c.Fields[fieldHold])
}

func (c Control) endHold() {
	if !c.IsPaused() {
		c.Fields[FieldPause] = ""
	}
	c.Fields[fieldHold], c.Fields[fieldLoaded] = "", ""
}

// IsOnHold reports whether a process has noticed that Redis lost the job's data, and no operator has decided yet.
func (c Control) IsOnHold() bool { return c.Fields[fieldHold] != "" }

// HoldSince returns when the hold began.
func (c Control) HoldSince() time.Time {
	var record holdRecord
	_ = json.Unmarshal([]byte(c.Fields[fieldHold]), &record) // a hold that was set by hand has no time
	return record.Since
}

// IsPaused reports whether an operator has paused the whole job.
func (c Control) IsPaused() bool {
	return c.Fields[FieldPause] != "" && c.Fields[FieldPause] != c.Fields[fieldHold]
}

// ResumeJob ends an operator's pause of the whole job. A hold stays.
func (l *Ledger) ResumeJob(ctx context.Context) error {
	_, err := l.update(ctx, func(c Control) error {
		c.Fields[FieldPause] = c.Fields[fieldHold]
		return nil
	})
	return err
}

// AcceptLoss ends a hold and a load, and accepts a loss that no worker has noticed yet.
func (l *Ledger) AcceptLoss(ctx context.Context) (Control, error) {
	return l.update(ctx, func(c Control) error {
		c.endHold()
		c.Fields[fieldLoad], c.Fields[fieldWitnesses] = "", "" // the worker sets all witnesses again
		if c.Database() == "" {
			c.Fields[fieldAccepted] = "1"
		}
		return nil
	})
}

// A Witness is the value of the key that shows whether a slot of a cluster has kept its data.
type Witness string

// The states of a witness.
const (
	WitnessMissing Witness = ""
	WitnessLost    Witness = "lost" // it was missing, and the slot does not count as intact yet
	WitnessKept    Witness = "kept"
)

// ReadWitness returns the witness of a slot.
func (l *Ledger) ReadWitness(ctx context.Context, slot uint16) (Witness, error) {
	return l.runWitness(ctx, slot)
}

// SwapWitness sets the witness of a slot if it has the state from. It returns the state before.
func (l *Ledger) SwapWitness(ctx context.Context, slot uint16, to, from Witness) (Witness, error) {
	return l.runWitness(ctx, slot, string(to), string(from))
}

func (l *Ledger) runWitness(ctx context.Context, slot uint16, args ...string) (Witness, error) {
	reply, err := l.Eval(ctx, witnessScript, []string{l.Keys.Witness(slot)}, args...)
	state, ok := reply.(string)
	if err == nil && !ok {
		err = unexpected(reply)
	}
	return Witness(state), err
}

// HasWitnesses reports whether every slot was given a witness.
func (c Control) HasWitnesses() bool { return c.Fields[fieldWitnesses] != "" }

// RecordWitnesses records that every slot has a witness now.
func (l *Ledger) RecordWitnesses(ctx context.Context) error {
	return l.SetControl(ctx, fieldWitnesses, rand.Text())
}

// HoldForWitness begins a hold because a witness was found missing after seen was read. It does nothing if
// an operator has ended a hold since then.
func (l *Ledger) HoldForWitness(ctx context.Context, seen Control) (Control, error) {
	return l.update(ctx, func(c Control) error {
		if c.Fields[fieldWitnesses] == seen.Fields[fieldWitnesses] {
			c.beginHold()
			c.Fields[fieldLoaded] = ""
		}
		return nil
	})
}

// loadTTL is how long the workers wait for a load that gives no sign of life.
const loadTTL = 30 * time.Second

// ErrLoadLost means that a load can't rely on what it has done so far.
var ErrLoadLost = errors.New("flush: the load was cut short: Redis has lost data again, another load or resume --accept-empty " +
	"has taken its place, or it has stalled for " + loadTTL.String() + "; repeat it")

// IsLoading reports whether a load keeps the workers from writing.
func (c Control) IsLoading() bool {
	_, end, _ := strings.Cut(c.Fields[fieldLoad], " ")
	return c.Now < script.Number(end)
}

// LoadEpoch returns the epoch that the last load has claimed. The database refuses earlier terms.
func (c Control) LoadEpoch() int64 { return script.Number(c.Fields[fieldLoadEpoch]) }

// LoadedTables returns the tables that were loaded during this hold.
func (c Control) LoadedTables() []string {
	var tables []string
	_ = json.Unmarshal([]byte(c.Fields[fieldLoaded]), &tables) // an unreadable list counts as empty
	return tables
}

// A LoadLease keeps the workers from writing while a load runs.
type LoadLease struct {
	ledger *Ledger
	id     string
}

// BeginLoad takes the lease, also from another load, which may have been killed.
func (l *Ledger) BeginLoad(ctx context.Context) (*LoadLease, error) {
	lease := &LoadLease{l, rand.Text()}
	_, err := l.update(ctx, func(c Control) error {
		lease.extend(c)
		return nil
	})
	return lease, err
}

func (s *LoadLease) extend(c Control) {
	c.Fields[fieldLoad] = s.id + " " + strconv.FormatInt(c.Now+loadTTL.Microseconds(), 10)
}

// update extends the lease, and edits the fields. During a hold no worker writes, so a late renewal is good too.
func (s *LoadLease) update(ctx context.Context, edit func(Control)) (Control, error) {
	return s.ledger.update(ctx, func(c Control) error {
		if !strings.HasPrefix(c.Fields[fieldLoad], s.id) || (!c.IsLoading() && !c.IsOnHold()) {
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
	return s.update(ctx, func(c Control) { c.Fields[fieldLoadEpoch] = strconv.FormatInt(epoch, 10) })
}

// RecordLoaded records the tables that were loaded during the hold.
func (s *LoadLease) RecordLoaded(ctx context.Context, tables []string) error {
	text, _ := json.Marshal(tables) // texts can always be encoded
	_, err := s.update(ctx, func(c Control) { c.Fields[fieldLoaded] = string(text) })
	return err
}

// EndHold ends the hold.
func (s *LoadLease) EndHold(ctx context.Context) error {
	_, err := s.update(ctx, Control.endHold)
	return err
}

// Release gives the lease up.
func (s *LoadLease) Release(ctx context.Context) error {
	_, err := s.update(ctx, func(c Control) { c.Fields[fieldLoad] = "" })
	return err
}
