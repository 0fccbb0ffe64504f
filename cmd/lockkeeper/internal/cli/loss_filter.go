package cli

import (
	"context"
	"log/slog"

	"github.com/lockkeeper/lockkeeper"
)

// WithoutLossWarnings returns a logger for a lock client that drops its warnings about lost leases. Each command reports
// a loss itself, together with what happened to the work.
func WithoutLossWarnings(log *slog.Logger) *slog.Logger { return slog.New(lossFilter{log.Handler()}) }

type lossFilter struct{ slog.Handler }

func (f lossFilter) Handle(ctx context.Context, record slog.Record) error {
	for attr := range record.Attrs {
		if _, isLoss := attr.Value.Any().(*lockkeeper.LostError); isLoss && record.Level == slog.LevelWarn {
			return nil
		}
	}

	return f.Handler.Handle(ctx, record)
}
