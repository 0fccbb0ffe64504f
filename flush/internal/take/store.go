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
	IsBusy(err error) bool
	ReadPositions(ctx context.Context, job string) (map[int]string, error)
	MovePositions(ctx context.Context, job string, moves []dialect.Move) error
	ListParked(ctx context.Context, job string, afterID int64, onlyWaiting bool) ([]dialect.ParkedEntry, error)
	CountParked(ctx context.Context, job string, afterID int64) (counts map[string]int, lastID int64, err error)
	ReadParked(ctx context.Context, job string, ids []int64) (entries []dialect.ParkedEntry, done int, err error)
}

// A Database is a Store with the functions of flush.Sink that a consumer needs.
type Database struct {
	Store
	Check   func(ctx context.Context) error
	Current func(ctx context.Context, job string) (sqlfence.Row, error)
}
