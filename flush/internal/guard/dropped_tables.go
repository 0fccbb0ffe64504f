package guard

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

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

	event := "were dropped"
	if e.IsRemade {
		event = "were dropped and recreated, or the whole database was"
	}
	return fmt.Sprintf("flush: Lockkeeper's own tables (%s) %s; lost with them: %s",
		strings.Join(e.Tables, ", "), event, strings.Join(lost, ", "))
}

// Is matches ErrOtherDatabase if the tables were recreated. Otherwise it matches sqlfence.ErrNoTable if
// lockkeeper_fence is among the dropped tables.
func (e *DroppedError) Is(target error) bool {
	if e.IsRemade {
		return target == ErrOtherDatabase
	}
	return target == sqlfence.ErrNoTable && slices.Contains(e.Tables, fenceTable)
}

// FindDroppedTables returns a *DroppedError if the database is at a known location but some of Lockkeeper's
// own tables are missing. It is a best-effort diagnosis, so it returns nil if a read fails.
func (g *Guard) FindDroppedTables(ctx context.Context) error {
	if !g.Database.keepsCheckpoints() {
		return nil
	}
	store := g.Database.Store
	control, err := g.Job.Ledger.ReadControl(ctx)
	if err != nil || control.Locations().IsEmpty() {
		return nil
	}

	missing, err := store.FindMissingTables(ctx, ownTablesOf(control))
	if err != nil || missing == nil {
		return nil
	}

	// A database at an unknown location may never have had the tables.
	location, err := store.ReadLocation(ctx, control.Locations().Current)
	if err != nil || !control.Locations().IsHome(location) {
		return nil
	}
	return &DroppedError{Tables: missing}
}

// ownTablesOf returns those of Lockkeeper's own tables that the job has used.
func ownTablesOf(control ledger.Control) []string {
	if control.HasTaken() {
		return []string{fenceTable, takenTable, parkedTable}
	}
	return []string{fenceTable}
}
