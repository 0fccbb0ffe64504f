package schedule

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

const (
	// uploadEvery is how often a scheduler sends the new output of its runs.
	uploadEvery = 500 * time.Millisecond

	// One request has the output of at most maxUploadRuns runs. No further run is added once it has
	// maxUploadBytes.
	maxUploadRuns  = 50
	maxUploadBytes = 256 << 10

	// maxUploadWait is how long the end of a run waits for its last output to reach Redis.
	maxUploadWait = 2 * time.Second

	// maxUploadTries is how often the output of a run that has ended is sent until it is given up.
	maxUploadTries = 10
)

// An uploader sends the output of a scheduler's runs to Redis. It has one request in flight, and a run adds
// little more than MaxOutput to it, so no amount of output takes the connections that renewals need.
type uploader struct {
	store *jobstore.Store
	cfg   *Config
	wake  chan struct{} // gets a value when a run has new output, or has ended

	mu     sync.Mutex
	unsent []*outputBuffer // those with bytes that Redis does not have
}

// An outputBuffer is the Tick.Output of one attempt. It keeps the last blocks, and never waits for Redis.
type outputBuffer struct {
	uploader *uploader
	job, run string

	mu       sync.Mutex
	bytes    []byte
	start    int64         // the offset of bytes, a multiple of jobstore.OutputBlock
	sent     int64         // the offset up to which Redis has the output
	failures int           // of requests since the run has ended
	isQueued bool          // the uploader has it, in unsent or in a request
	flushed  chan struct{} // not nil once the run has ended; gets a value after each request
}

func (b *outputBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	n := len(p)
	if b.flushed != nil || n == 0 {
		return n, nil
	}

	if len(b.bytes)+n > 2*MaxOutput {
		drop := int(firstKept(b.end()+int64(n)) - b.start)
		old := min(drop, len(b.bytes))
		b.start += int64(drop)
		b.bytes = slices.Delete(b.bytes, 0, old)
		p = p[drop-old:]
	}

	b.bytes = append(b.bytes, p...)
	if !b.isQueued {
		b.isQueued = true
		b.uploader.enqueue(b)
	}

	return n, nil
}

func (b *outputBuffer) end() int64 { return b.start + int64(len(b.bytes)) }

// firstKept returns the offset of the first block that is kept of an output with this length.
func firstKept(length int64) int64 { return blockStart(max(0, length-MaxOutput)) }

func blockStart(offset int64) int64 { return offset - offset%jobstore.OutputBlock }

// close sends the rest of the output, and waits until Redis has it, a request has failed, or
// maxUploadWait has passed. Later writes are dropped. Another call starts over, also with output that was given up.
func (b *outputBuffer) close() {
	b.mu.Lock()
	b.failures = 0
	if !b.isQueued && b.sent < b.end() {
		b.isQueued = true
		b.uploader.enqueue(b)
	}

	flushed := make(chan struct{}, 1)
	isQueued := b.isQueued
	b.flushed = flushed
	b.mu.Unlock()
	if !isQueued {
		return
	}

	nudge(b.uploader.wake)
	timer := time.NewTimer(maxUploadWait)
	defer timer.Stop()

	select {
	case <-flushed:
	case <-timer.C:
	}
}

// unsentBlocks returns the bytes that Redis does not have.
func (b *outputBuffer) unsentBlocks() jobstore.Blocks {
	b.mu.Lock()
	defer b.mu.Unlock()

	keep := firstKept(b.end())
	from := max(keep, blockStart(b.sent))
	return jobstore.Blocks{Job: b.job, Run: b.run, Keep: keep, From: from, Text: string(b.bytes[from-b.start:])}
}

// recordUpload notes the result of a request that had the output up to end. The output of a run that has
// ended is given up if Redis refuses it, or stays silent.
func (b *outputBuffer) recordUpload(end int64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if err == nil {
		b.sent = end
	}

	hasEnded := b.flushed != nil
	if hasEnded && err != nil {
		b.failures++
	}

	givesUp := hasEnded && (jobstore.IsPermanent(err) || b.failures >= maxUploadTries)
	b.isQueued = b.sent < b.end() && !givesUp
	if b.isQueued {
		b.uploader.enqueue(b)
	}

	keepsWaiting := err == nil && b.isQueued // close waits for the rest only while uploads succeed
	if hasEnded && !keepsWaiting {
		nudge(b.flushed)
	}
}

func (b *outputBuffer) hasEnded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	return b.flushed != nil
}

func (u *uploader) enqueue(b *outputBuffer) {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.unsent = append(u.unsent, b)
	nudge(u.wake)
}

// take removes the buffers that are to be sent now from the queue: all, or those whose runs have ended. It
// reports whether others stay.
func (u *uploader) take(all bool) (due []*outputBuffer, othersWait bool) {
	u.mu.Lock()
	due = u.unsent
	u.unsent = nil
	u.mu.Unlock()
	var later []*outputBuffer
	due = slices.DeleteFunc(due, func(b *outputBuffer) bool {
		waits := !all && !b.hasEnded()
		if waits {
			later = append(later, b)
		}

		return waits
	})
	u.mu.Lock()
	defer u.mu.Unlock()

	u.unsent = append(later, u.unsent...)
	return due, len(later) > 0
}

// run sends output until ctx is canceled: that of a run in progress every uploadEvery, and the rest of a run that
// has ended at once.
func (u *uploader) run(ctx context.Context) {
	var round <-chan time.Time // nil while no output waits
	for isFailing := false; ; {
		all := false
		select {
		case <-u.wake:
		case <-round:
			all = true
			round = nil
		case <-ctx.Done():
			return
		}

		due, othersWait := u.take(all)
		if othersWait && round == nil {
			round = time.After(uploadEvery)
		}

		if len(due) == 0 {
			continue
		}

		err := u.upload(ctx, due)
		if jobstore.IsPermanent(err) && !isFailing {
			u.cfg.Logger.Warn("can't store job output in Redis; runs are unaffected", "schedule", u.cfg.Name, "error", err)
		}

		isFailing = jobstore.IsPermanent(err)
		if err != nil && !isFailing {
			_ = sleep(ctx, uploadEvery) // the loop checks ctx
		}
	}
}

// upload sends the new output of some runs. After an error, the remaining runs get that error too.
func (u *uploader) upload(ctx context.Context, buffers []*outputBuffer) (err error) {
	for len(buffers) > 0 {
		var list []jobstore.Blocks
		for size := 0; len(list) < min(len(buffers), maxUploadRuns) && size < maxUploadBytes; {
			blocks := buffers[len(list)].unsentBlocks()
			list = append(list, blocks)
			size += len(blocks.Text)
		}

		if err == nil {
			err = u.store.AppendOutput(ctx, jobstore.OutputLimits{Memory: MaxOutputMemory, Runs: MaxOutputRuns}, list)
		}

		for i, blocks := range list {
			buffers[i].recordUpload(blocks.From+int64(len(blocks.Text)), err)
		}

		buffers = buffers[len(list):]
	}

	return err
}

// absenceOf returns why Redis would have no output of an attempt that has ended.
func (j *Job) absenceOf(b *outputBuffer) Absence {
	b.mu.Lock()
	defer b.mu.Unlock()

	switch {
	case j.DiscardOutput:
		return OutputDiscarded
	case b.end() == 0:
		return OutputEmpty
	}

	return OutputGone
}
