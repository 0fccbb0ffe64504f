package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// ANSI color codes, applied to whole lines.
const (
	Red        = "\x1b[31m"
	resetColor = "\x1b[0m"
)

// A Screen displays output that is updated in place.
type Screen struct {
	Out   io.Writer
	Live  bool // a terminal, on which lines can be redrawn
	Color bool
	Size  func() (width, height int)
	drawn int // lines of the last frame
}

// NewScreen returns a Screen for w, detecting whether it supports redrawing and color.
func (a *App) NewScreen(w io.Writer) *Screen {
	s := &Screen{Out: w, Size: func() (int, int) { return 80, 24 }}
	file, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(file.Fd())) || a.Env["TERM"] == "dumb" {
		return s
	}

	s.Live, s.Color = true, a.Env["NO_COLOR"] == ""
	s.Size = func() (int, int) { return terminalSize(file) }
	return s
}

func terminalSize(file *os.File) (width, height int) {
	width, height, err := term.GetSize(int(file.Fd()))
	if err != nil || width <= 0 || height <= 0 {
		return 80, 24
	}

	return width, height
}

// terminalWidth returns the width of a terminal in columns, or 0 for any other output.
func terminalWidth(w io.Writer) int {
	if !isTerminal(w) {
		return 0
	}

	width, _ := terminalSize(w.(*os.File))
	return width
}

// isTerminal reports whether an output is a terminal.
func isTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// Draw replaces the previous frame. It truncates the frame to the terminal's size, because wrapping would break the
// next redraw.
func (s *Screen) Draw(lines []string) {
	var out strings.Builder
	if s.drawn > 0 {
		fmt.Fprintf(&out, "\x1b[%dA", s.drawn)
	}

	width, height := s.Size()
	width, height = max(20, width-1), max(2, height-1)
	lines = lines[:min(len(lines), height)]
	for _, line := range lines {
		out.WriteString("\r\x1b[K" + cutPainted(line, width) + "\n")
	}

	out.WriteString("\x1b[J") // the last frame may have had more lines
	s.drawn = len(lines)
	_, _ = io.WriteString(s.Out, out.String()) // drawing is best effort
}

// Paint colors a line if color is enabled.
func (s *Screen) Paint(color, line string) string {
	if !s.Color || color == "" {
		return line
	}

	return color + line + resetColor
}

// cutPainted truncates a line to width, preserving any color added by Paint.
func cutPainted(line string, width int) string {
	color := ""
	if strings.HasPrefix(line, "\x1b[") {
		end := strings.IndexByte(line, 'm') + 1
		color, line = line[:end], strings.TrimSuffix(line[end:], resetColor)
	}

	line = cutEnd(line, width)
	if color == "" {
		return line
	}

	return color + line + resetColor
}

// erase clears the previous frame.
func (s *Screen) erase() {
	if s.drawn > 0 {
		s.Draw(nil)
	}
}

// readLine reads one line, or returns early when ctx is done. The read itself can't be interrupted, so its goroutine
// may remain until the process exits.
func readLine(ctx context.Context, file *os.File) (string, error) {
	type line struct {
		text string
		err  error
	}

	lines := make(chan line, 1)
	go func() {
		text, err := bufio.NewReader(file).ReadString('\n')
		lines <- line{text, err}
	}()

	select {
	case l := <-lines:
		return l.text, l.err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// IsInteractive reports whether a user can see and answer a Confirm prompt.
func (a *App) IsInteractive() bool {
	stdin, ok := a.Stdin.(*os.File)
	return ok && isTerminal(stdin) && isTerminal(a.Stderr)
}

// Confirm prompts for confirmation, and returns nil if the user agrees. If standard input is not a terminal, it returns
// a usage error that suggests flag.
func (a *App) Confirm(ctx context.Context, question, flag string) error {
	file, ok := a.Stdin.(*os.File)
	if !ok || !term.IsTerminal(int(file.Fd())) {
		return Usagef("%s Can't prompt without a terminal; to confirm, add %s", question, flag)
	}

	fmt.Fprintf(a.Stderr, "%s [y/N] ", question)
	answer, err := readLine(ctx, file)
	if err != nil && answer == "" {
		return Usagef("no answer; nothing was changed")
	}

	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}

	return fmt.Errorf("nothing was changed")
}
