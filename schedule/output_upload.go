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

	// A request carries the output of at most maxUploadRuns runs, and is full once it reaches maxUploadBytes.
	maxUploadRuns  = 50
	maxUploadBytes = 256 << 10

	// maxUploadWait is how long a finished run waits for its remaining output to reach Redis.
	maxUploadWait = 2 * time.Second

	// maxUploadTries limits the attempts to upload a finished run's output.
	maxUploadTries = 10
)

// An uploader sends run output to Redis. It keeps one request in flight, with little more than MaxOutput per run, so
// that heavy output can't starve renewals of connections.
type uploader struct {
	store *jobstore.Store
	cfg   *Config
	wake  chan struct{} // signaled when a run writes output or ends

	mu     sync.Mutex
	unsent []*outputBuffer // buffers with output to upload
}

// An outputBuffer is the Tick.Output of one attempt. It keeps the last blocks, and never waits for Redis.
type outputBuffer struct {
	uploader *uploader
	job, run string

	mu       sync.Mutex
	bytes    []byte
	start    int64         // the offset of bytes, a multiple of jobstore.OutputBlock
	sent     int64         // the offset up to which Redis has the output
	failures int           // failed uploads since the run ended
	isQueued bool          // in uploader.unsent or in flight
	flushed  chan struct{} // non-nil once the run has ended; signaled after each request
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

// firstKept returns the offset of the first retained block, given the output's total length.
func firstKept(length int64) int64 { return blockStart(max(0, length-MaxOutput)) }

func blockStart(offset int64) int64 { return offset - offset%jobstore.OutputBlock }

// close flushes the remaining output, and waits for success, a failed request or maxUploadWait. Later writes are
// discarded. Calling it again retries the upload, even if it was abandoned.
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
	select {
	case <-flushed:
	case <-time.After(maxUploadWait):
	}
}

// unsentBlocks returns the output that hasn't been uploaded.
func (b *outputBuffer) unsentBlocks() jobstore.Blocks {
	b.mu.Lock()
	defer b.mu.Unlock()

	keep := firstKept(b.end())
	from := max(keep, blockStart(b.sent))
	return jobstore.Blocks{Job: b.job, Run: b.run, Keep: keep, From: from, Text: string(b.bytes[from-b.start:])}
}

// recordUpload records the result of uploading the output up to end. A finished run's output is abandoned if Redis
// rejects it or stays unresponsive.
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

// take dequeues the buffers of finished runs, or every buffer if all is set. It reports whether any remain.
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

// run uploads output until ctx is canceled: every uploadEvery during a run, and immediately when the run ends.
func (u *uploader) run(ctx context.Context) {
	var round <-chan time.Time // nil while no output is pending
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

// absenceOf returns the reason to report if a finished attempt's output is missing from Redis.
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
