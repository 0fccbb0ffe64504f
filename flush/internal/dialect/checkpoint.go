package dialect

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// A Checkpoint is the database's record of a job's progress. It is stored as a row of lockkeeper_fence, so it
// needs no migration or extra privilege. Each field's comment starts with its column.
type Checkpoint struct {
	Commit   int64  // fence: the number of the last transaction; it keeps increasing across epochs
	Position string // owner: the Redis position that the rows reflect
	Proof    int64  // epoch: the last number written to prove that workers share this database
	Server   string // claimed_at: identifies the Redis server, its FLUSHDB count, and what FLUSHDB would erase; at most 32 bytes
}

// A CheckpointStep has the arguments of AdvanceCheckpoint for one transaction, and its outcome.
type CheckpointStep struct {
	Known       int64      // the last commit number that the caller knows of
	Next        Checkpoint // the checkpoint to store
	IsCommitted bool
}

// NoteCommitted sets IsCommitted. The step may be nil.
func (s *CheckpointStep) NoteCommitted() {
	if s != nil {
		s.IsCommitted = true
	}
}

// checkpointResource returns the primary key of a job's checkpoint row in lockkeeper_fence.
func checkpointResource(job string) string { return "flush-checkpoint:" + job }

// ReadCheckpoint returns the checkpoint of a job, or the zero value if it has none.
func (db *DB) ReadCheckpoint(ctx context.Context, q Queryer, job string) (c Checkpoint, err error) {
	text := db.server.rewritePlaceholders("SELECT fence, owner, epoch, claimed_at FROM lockkeeper_fence WHERE resource = ?")
	err = query(ctx, q, scanInto(&c.Commit, &c.Position, &c.Proof, &c.Server), text, checkpointResource(job))
	return c, wrapError("read the job's checkpoint in lockkeeper_fence", err)
}

// CreateCheckpoint gives a job the zero checkpoint, unless it has one.
func (db *DB) CreateCheckpoint(ctx context.Context, q Queryer, job string) error {
	return wrapError("insert the job's checkpoint into lockkeeper_fence", db.createResource(ctx, q, checkpointResource(job)))
}

// createResource inserts an empty row for the resource into lockkeeper_fence, unless one exists.
func (db *DB) createResource(ctx context.Context, q Queryer, resource string) error {
	const into = "INTO lockkeeper_fence (resource, fence, owner, epoch, claimed_at) VALUES (?, 0, '', 0, '')"
	const keyColumn = "resource"
	text := fmt.Sprintf(db.server.facts().insertNewFormat, into, keyColumn)
	_, err := q.ExecContext(ctx, db.server.rewritePlaceholders(text), resource)
	return err
}

// ErrCheckpointMoved means that the stored commit number is not the expected one. Either the database has lost a
// commit that the caller knows of, or it has already reached the number that the caller wants to store.
var ErrCheckpointMoved = errors.New("the job's checkpoint in lockkeeper_fence is not the expected one: the database may have gone back in time")

// AdvanceCheckpoint stores the nonzero fields of next. It returns ErrCheckpointMoved unless the stored commit
// number is at least known and less than next.Commit.
func (db *DB) AdvanceCheckpoint(ctx context.Context, q Queryer, job string, known int64, next Checkpoint) error {
	assignments := []string{"fence = ?"}
	args := []any{next.Commit}
	if next.Position != "" {
		assignments = append(assignments, "owner = ?")
		args = append(args, next.Position)
	}
	if next.Proof != 0 {
		assignments = append(assignments, "epoch = ?")
		args = append(args, next.Proof)
	}
	if next.Server != "" {
		assignments = append(assignments, "claimed_at = ?")
		args = append(args, next.Server)
	}
	text := "UPDATE lockkeeper_fence SET " + strings.Join(assignments, ", ") + " WHERE resource = ? AND fence >= ? AND fence < ?"
	err := execExpectingRows(ctx, db.server, q, 1, text, append(args, checkpointResource(job), known, next.Commit))
	if errors.Is(err, ErrMoved) { // the UPDATE matched no row
		return ErrCheckpointMoved
	}
	return wrapError("update the job's checkpoint in lockkeeper_fence", err)
}
