package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// Indent returns the output of a command as indented lines.
func Indent(output string) (lines []string) {
	for line := range strings.Lines(output) {
		lines = append(lines, "    "+text.Line(strings.TrimRight(line, "\n")))
	}

	return lines
}

// PrintJSON prints one value over several lines.
func PrintJSON(w io.Writer, v any) error {
	encoder := NewJSONEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

// NewJSONEncoder returns an encoder for output that may go to a terminal: characters that a terminal
// obeys or hides become escapes with the same value.
func NewJSONEncoder(w io.Writer) *json.Encoder {
	encoder := json.NewEncoder(plainJSON{w})
	encoder.SetEscapeHTML(false)
	return encoder
}

// A plainJSON gets one whole JSON value in each call of Write, because json.Encoder writes them so.
type plainJSON struct{ io.Writer }

func (w plainJSON) Write(text []byte) (int, error) {
	if _, err := w.Writer.Write(EscapeJSON(text)); err != nil {
		return 0, err
	}

	return len(text), nil
}

// EscapeJSON replaces the characters of JSON that a terminal obeys or hides by escapes.
func EscapeJSON(text []byte) []byte {
	isHidden := func(r rune) bool { return r != '\n' && unicode.IsControl(r) || unicode.Is(unicode.Cf, r) }
	if !bytes.ContainsFunc(text, isHidden) {
		return text
	}

	var escaped []byte
	for _, r := range string(text) {
		if !isHidden(r) {
			escaped = utf8.AppendRune(escaped, r)
			continue
		}

		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}

	return escaped
}

// PrintLines prints lines for people. On a terminal, a table row that is too long continues below its
// last column. The terminal wraps sentences, so that a command in them can be copied.
func PrintLines(w io.Writer, lines []string) error {
	if width := terminalWidth(w); width > 0 {
		var fitted []string
		for _, line := range lines {
			fitted = append(fitted, wrapRow(line, width)...)
		}

		lines = fitted
	}

	_, err := io.WriteString(w, plainText(strings.Join(lines, "\n"))+"\n")
	return err
}

// Printf prints text for people. The text may include text of other users.
func (a *App) Printf(format string, args ...any) error {
	_, err := io.WriteString(a.Stdout, plainText(fmt.Sprintf(format, args...)))
	return err
}

// FormatTime returns a time for a table, and a dash for the zero time.
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}

	return t.UTC().Format(time.RFC3339)
}

// plainText does the same as text.Line for several lines.
func plainText(output string) string {
	lines := strings.Split(output, "\n")
	for i := range lines {
		lines[i] = text.Line(lines[i])
	}

	return strings.Join(lines, "\n")
}

// CLILine returns a command of redis-cli for people to copy. It names the server, because redis-cli would
// use the one on this machine, and asks for the password if there is one.
func (s *Server) CLILine(words ...string) string {
	o := s.server
	line := []string{"redis-cli"}
	if s.topology == Cluster {
		line = append(line, "-c")
	}

	address := o.Addr
	if s.topology == Sentinel {
		address = s.primaryAddress()
	}

	if host, port, err := net.SplitHostPort(address); o.Network != "unix" && err == nil {
		line = append(line, "-h", host, "-p", port)
	} else {
		line = append(line, "-s", address)
	}

	if o.DB != 0 {
		line = append(line, "-n", strconv.Itoa(o.DB))
	}

	if o.TLSConfig != nil {
		line = append(line, "--tls")
		if o.TLSConfig.InsecureSkipVerify {
			line = append(line, "--insecure")
		}

		for _, file := range []struct{ option, name string }{{"--cacert", s.flags.caFile}, {"--cert", s.flags.certFile}, {"--key", cmp.Or(s.flags.keyFile, s.flags.certFile)}} {
			if file.name != "" {
				line = append(line, file.option, file.name)
			}
		}
	}

	if o.Username != "" {
		line = append(line, "--user", o.Username)
	}

	if o.Password != "" {
		line = append(line, "--askpass")
	}

	return text.ShellLine(append(line, words...))
}
