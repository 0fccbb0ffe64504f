package cli

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// PlainLog returns the logger for an interactive command. It formats records like the command's error messages, unless
// the log format is JSON. If quiet is set, it discards them.
func (a *App) PlainLog(quiet bool) *slog.Logger {
	switch {
	case quiet:
		return slog.New(slog.DiscardHandler)
	case a.LogFormat != "text":
		return a.Log
	}

	return slog.New(&plainHandler{Handler: a.Log.Handler(), w: a.Logs})
}

// A plainHandler writes records as "lockkeeper: message (name value, name value)". If it is timed, it
// writes "15:04:05 message (name value)", and names the level of warnings and errors.
type plainHandler struct {
	slog.Handler // only decides which levels are logged

	w     *AsyncWriter // safe for concurrent use
	timed bool         // for a long-running command on a terminal
	attrs []slog.Attr
}

func (h *plainHandler) Handle(_ context.Context, r slog.Record) error {
	attrs := slices.AppendSeq(slices.Clip(h.attrs), r.Attrs)

	words := make([]string, len(attrs))
	for i, a := range attrs {
		words[i] = a.Key + " " + readable(a.Value.Resolve())
	}

	prefix := "lockkeeper: "
	if h.timed {
		prefix = r.Time.Format("15:04:05 ")
		if r.Level >= slog.LevelWarn {
			prefix += strings.ToLower(r.Level.String()) + ": "
		}
	}

	line := prefix + strings.TrimPrefix(r.Message, "lockkeeper: ")
	if len(words) > 0 {
		line += " (" + strings.Join(words, ", ") + ")"
	}

	_, err := fmt.Fprintln(h.w, text.Line(line))
	return err
}

// readable formats a log value, with times in whole seconds and durations rounded to milliseconds.
func readable(v slog.Value) string {
	switch v.Kind() {
	case slog.KindTime:
		return v.Time().Format(time.RFC3339)
	case slog.KindDuration:
		return v.Duration().Round(time.Millisecond).String()
	}

	return v.String()
}

func (h *plainHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	with := *h
	with.attrs = slices.Concat(h.attrs, attrs)
	return &with
}

// WithGroup ignores the group: no record in this program has one.
func (h *plainHandler) WithGroup(string) slog.Handler { return h }
