package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A Store keeps a job's checkpoints, one per hash slot, and its parked entries. sink.SQL documents the methods.
type Store interface {
	CheckWrites(ctx context.Context, r *route.Route) error
	IsBusy(err error) bool // reports whether another transaction's lock caused err

	// ReadPositions and MovePositions read and update the checkpoints, by hash slot.
	ReadPositions(ctx context.Context, job string) (map[int]string, error)
	MovePositions(ctx context.Context, job string, moves []dialect.Move) error

	// These methods query lockkeeper_parked. ReadParked stops at a byte limit, and done is how many ids it
	// covered.
	ListParked(ctx context.Context, job string, afterID int64, onlyWaiting bool) ([]dialect.ParkedEntry, error)
	CountParked(ctx context.Context, job string, afterID int64) (counts map[string]int, lastID int64, err error)
	ReadParked(ctx context.Context, job string, ids []int64) (entries []dialect.ParkedEntry, done int, err error)
}

// A Database is the consumer's access to the SQL database.
type Database struct {
	Store
	Check     func(ctx context.Context) error                             // tests the database as a whole
	ReadClaim func(ctx context.Context, job string) (sqlfence.Row, error) // reads the current claim on the job
}
