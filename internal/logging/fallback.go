package logging

import (
	"context"
	"log/slog"
	"slices"
)

// Fallback returns a logger that forwards warnings and errors to target, and rate-limits those that repeat. It calls
// target for each record, because a program may call slog.SetDefault after it has created its clients.
func Fallback(target func() *slog.Logger) *slog.Logger {
	return slog.New(handler{target: func() slog.Handler { return target().Handler() }, limiter: new(limiter)})
}

type handler struct {
	target  func() slog.Handler
	limiter *limiter
	subject subject // from the attributes that WithAttrs has added
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && h.target().Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, record slog.Record) error {
	about := h.subject
	about.message = record.Message
	for attr := range record.Attrs {
		about.add(attr)
	}

	suppressed, ok := h.limiter.admit(about, record.Time)
	if !ok {
		return nil
	}

	if suppressed > 0 {
		record = record.Clone()
		record.AddAttrs(slog.Int("suppressed", suppressed))
	}

	return h.target().Handle(ctx, record)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	parent := h.target
	h.target = func() slog.Handler { return parent().WithAttrs(slices.Clone(attrs)) } // a handler owns its slice
	for _, attr := range attrs {
		h.subject.add(attr)
	}

	return h
}

func (h handler) WithGroup(name string) slog.Handler {
	parent := h.target
	h.target = func() slog.Handler { return parent().WithGroup(name) }
	return h
}
