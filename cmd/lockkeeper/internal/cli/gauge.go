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

// A ProgressBar shows the progress of long work: a bar on a terminal, elsewhere a line every few seconds. A
// quiet one shows nothing. Only one goroutine may use it.
type ProgressBar struct {
	screen *Screen // nil is quiet
	what   string
	unit   string // the unit of the count
	began  time.Time
	shown  time.Time
	now    func() time.Time
}

// NewProgressBar returns a gauge on standard error. what names the work.
func (a *App) NewProgressBar(what, unit string, quiet bool) *ProgressBar {
	g := &ProgressBar{what: what, unit: unit, began: time.Now(), now: time.Now}
	if !quiet {
		g.screen = a.NewScreen(a.Stderr)
	}

	g.shown = g.began
	return g
}

// Report updates the count, and the share of the whole that is done. A negative share is unknown. note
// may be "".
func (g *ProgressBar) Report(done int, share float64, note string) {
	if g.screen == nil {
		return
	}

	now := g.now()
	every := lineEvery
	if g.screen.Live {
		every = drawEvery
	}

	if now.Sub(g.shown) < every {
		return
	}

	g.shown = now
	line := g.line(done, share, note, now.Sub(g.began))
	if g.screen.Live {
		g.screen.Draw([]string{line})
		return
	}

	_, _ = io.WriteString(g.screen.Out, line+"\n") // the work goes on without a progress line
}

func (g *ProgressBar) line(done int, share float64, note string, took time.Duration) string {
	parts := []string{g.what}
	if share >= 0 {
		share = min(share, 1)
		full := int(share * barWidth)
		if g.screen.Live {
			parts = append(parts, "["+strings.Repeat("#", full)+strings.Repeat(".", barWidth-full)+"]")
		}

		parts = append(parts, fmt.Sprintf("%3.0f%%", 100*share))
	}

	parts = append(parts, text.Thousands(done)+" "+g.unit)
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
func (g *ProgressBar) End() {
	if g.screen != nil && g.screen.Live {
		g.screen.erase()
	}
}
