package jobstore

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// OutputBlock is the size of the blocks in which output is stored, so that an append rewrites at most one. A block and
// its Redis string header fit in 4 KiB.
const OutputBlock = 4000

// Blocks are new output of an attempt. Both offsets are multiples of OutputBlock.
type Blocks struct {
	Job, Run string
	Keep     int64 // the first offset to keep
	From     int64 // the offset of Text
	Text     string
}

// OutputLimits say how much output Redis keeps.
type OutputLimits struct {
	Memory int // in bytes, for the schedule
	Runs   int // of each job
}

// AppendOutput stores the new output of several attempts in one request.
func (s *Store) AppendOutput(ctx context.Context, limits OutputLimits, list []Blocks) error {
	args := []string{strconv.Itoa(limits.Memory), strconv.Itoa(limits.Runs), millis(stateTTL)}
	for _, b := range list {
		args = append(args, b.Job, b.Run, digits(b.Keep), digits(b.From), b.Text)
	}

	_, err := s.evalOutput(ctx, appendOutputScript, args...)
	return err
}

// ReadOutput returns an attempt's output, starting at the block that contains offset or at the oldest retained block.
func (s *Store) ReadOutput(ctx context.Context, job, run string, offset int64) (from int64, text string, err error) {
	reply, err := s.evalOutput(ctx, readOutputScript, job, run, digits(offset))
	if err != nil {
		return 0, "", err
	}

	v := script.Texts(reply)
	if len(v) != 2 {
		return 0, "", unexpected(reply)
	}

	return number(v[0]), v[1], nil
}

// DeleteOutput deletes the output of a job's runs.
func (s *Store) DeleteOutput(ctx context.Context, job string) error {
	_, err := s.evalOutput(ctx, deleteOutputScript, job)
	return err
}

func (s *Store) evalOutput(ctx context.Context, lua *script.Script, args ...string) (any, error) {
	return s.eval(ctx, lua, []string{outputKey(s.locks.Prefix(), s.schedule)}, slices.Insert(args, 0, strconv.Itoa(OutputBlock))...)
}
