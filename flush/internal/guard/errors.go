package guard

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The reasons why a guard stops a job from writing. Package flush re-exports and documents the exported ones.
var (
	ErrPaused        = errors.New("flush: the job is paused")
	ErrEmptied       = fmt.Errorf("%w, because Redis has lost its data", ErrPaused)
	ErrRestored      = fmt.Errorf("%w, because Redis or the database has gone back in time", ErrPaused)
	ErrOtherDatabase = errors.New("flush: this is another database than the one that the job was flushed into")

	errLoading    = fmt.Errorf("%w, because a load into Redis is in progress", ErrPaused)
	errRolledBack = fmt.Errorf("%w since an earlier time", ErrEmptied)
)

// haltError returns the error for a halted job.
func haltError(c ledger.Control) error {
	if c.IsRolledBack() {
		return errRolledBack
	}
	return ErrEmptied
}

// Lockkeeper's own tables.
const (
	fenceTable  = "lockkeeper_fence"
	takenTable  = "lockkeeper_taken"
	parkedTable = "lockkeeper_parked"
)

// contentOfTables describes what is lost with each table, for the message of a DroppedError.
var contentOfTables = map[string]string{
	fenceTable:  "the job's claims and its checkpoint",
	takenTable:  "the record of which consumed entries were written",
	parkedTable: "the only complete copy of the parked entries",
}

// A DroppedError says that Lockkeeper's own tables were dropped from the job's database.
type DroppedError struct {
	Tables   []string
	IsRemade bool // they exist again; then the error matches ErrOtherDatabase
}

func (e *DroppedError) Error() string {
	lost := lists.Map(e.Tables, func(table string) string { return contentOfTables[table] })
	what := "were dropped"
	if e.IsRemade {
		what = "were dropped and recreated, or the whole database was"
	}
	return fmt.Sprintf("flush: Lockkeeper's own tables (%s) %s; lost with them: %s", strings.Join(e.Tables, ", "), what, strings.Join(lost, ", "))
}

// Is matches ErrOtherDatabase if the tables were recreated. Otherwise it matches sqlfence.ErrNoTable if lockkeeper_fence
// is among the dropped tables.
func (e *DroppedError) Is(target error) bool {
	if e.IsRemade {
		return target == ErrOtherDatabase
	}
	return target == sqlfence.ErrNoTable && slices.Contains(e.Tables, fenceTable)
}
