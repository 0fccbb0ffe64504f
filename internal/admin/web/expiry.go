package web

import "context"

// Some results describe a state, as in "report is paused". A page removes such a result once that state has ended.

// A watch is called after an action, and returns the expiry of its result, or nil.
type watch func(context.Context, *handler, *actionRequest) expiry

// whileJobPaused keeps a result while the scheduled job's pause is as given.
func whileJobPaused(isPaused bool) watch {
	return func(_ context.Context, h *handler, req *actionRequest) expiry {
		name, job := req.path("schedule"), req.path("job")
		return func(ctx context.Context) bool {
			read := h.collector.Job(ctx, name, job)
			return read.Err == nil && (read.Value.Jobs[0].Paused != nil) != isPaused
		}
	}
}

// whileFlushPaused is like whileJobPaused for a flush job.
func whileFlushPaused(isPaused bool) watch {
	return func(_ context.Context, h *handler, req *actionRequest) expiry {
		job := req.path("job")
		return func(ctx context.Context) bool {
			read := h.collector.Flush(ctx, job)
			return read.Err == nil && (read.Value.JobPause() != nil) != isPaused
		}
	}
}

// whileSameHolder keeps a result that says who holds the lock now.
func whileSameHolder(ctx context.Context, h *handler, req *actionRequest) expiry {
	name := req.path("name")
	after, err := h.collector.Client().Inspect(ctx, name)
	if err != nil {
		return nil
	}

	return func(ctx context.Context) bool {
		read := h.collector.Lock(ctx, name)
		return read.Err == nil && (read.Value.Held != after.Held || read.Value.Holder.Owner != after.Holder.Owner)
	}
}
