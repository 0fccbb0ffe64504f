package web

import "context"

// Some results describe a state, as in "report is paused". A page removes such a result once that state has ended.
// The result of a break stays, because it warns that the former holder may still be working.

// A watch returns the expiry of an action's result.
type watch func(*handler, *actionRequest) expiry

// whileJobPaused keeps a result while the scheduled job's pause is as given.
func whileJobPaused(isPaused bool) watch {
	return func(h *handler, req *actionRequest) expiry {
		name, job := req.path("schedule"), req.path("job")
		return func(ctx context.Context) bool {
			read := h.collector.Job(ctx, name, job)
			return read.Err == nil && (read.Value.Jobs[0].Paused != nil) != isPaused
		}
	}
}

// whileFlushPaused is like whileJobPaused for a flush job.
func whileFlushPaused(isPaused bool) watch {
	return func(h *handler, req *actionRequest) expiry {
		job := req.path("job")
		return func(ctx context.Context) bool {
			read := h.collector.Flush(ctx, job)
			return read.Err == nil && (read.Value.JobPause() != nil) != isPaused
		}
	}
}
