package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

const (
	drawEvery = 100 * time.Millisecond // on a terminal
	lineEvery = 5 * time.Second        // elsewhere

	barWidth = 16
)

// A ProgressBar shows the progress of a long operation. It draws a bar on a terminal, and otherwise prints a line every
// few seconds. It is not safe for concurrent use.
type ProgressBar struct {
	screen    *Screen // nil in quiet mode
	label     string
	unit      string // the unit of the count
	startedAt time.Time
	shownAt   time.Time
	now       func() time.Time
}

// NewProgressBar returns a progress bar on standard error, labeled with what. If quiet is set, it prints nothing.
func (a *App) NewProgressBar(what, unit string, quiet bool) *ProgressBar {
	b := &ProgressBar{label: what, unit: unit, startedAt: time.Now(), now: time.Now}
	if !quiet {
		b.screen = a.NewScreen(a.Stderr)
	}

	b.shownAt = b.startedAt
	return b
}

// Report updates the count and the completed fraction, which is negative if unknown. The note is optional.
func (b *ProgressBar) Report(done int, share float64, note string) {
	if b.screen == nil {
		return
	}

	now := b.now()
	every := lineEvery
	if b.screen.Live {
		every = drawEvery
	}

	if now.Sub(b.shownAt) < every {
		return
	}

	b.shownAt = now
	line := b.line(done, share, note, now.Sub(b.startedAt))
	if b.screen.Live {
		b.screen.Draw([]string{line})
		return
	}

	_, _ = io.WriteString(b.screen.Out, line+"\n") // progress output is best effort
}

func (b *ProgressBar) line(done int, share float64, note string, took time.Duration) string {
	parts := []string{b.label}
	if share >= 0 {
		share = min(share, 1)
		full := int(share * barWidth)
		if b.screen.Live {
			parts = append(parts, "["+strings.Repeat("#", full)+strings.Repeat(".", barWidth-full)+"]")
		}

		parts = append(parts, fmt.Sprintf("%3.0f%%", 100*share))
	}

	parts = append(parts, text.Thousands(done)+" "+b.unit)
	if took > 0 {
		parts = append(parts, text.Thousands(int(float64(done)/took.Seconds()))+"/s")
	}

	if share > 0 && share < 1 {
		parts = append(parts, text.Duration(time.Duration(float64(took)*(1-share)/share))+" left")
	}

	if note != "" {
		parts = append(parts, note)
	}

	return strings.Join(parts, "  ")
}

// End removes the bar. The caller prints the result.
func (b *ProgressBar) End() {
	if b.screen != nil && b.screen.Live {
		b.screen.erase()
	}
}
