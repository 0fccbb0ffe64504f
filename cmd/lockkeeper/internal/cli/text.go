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

// PrintJSON prints v as indented JSON.
func PrintJSON(w io.Writer, v any) error {
	encoder := NewJSONEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(v)
}

// NewJSONEncoder returns an encoder whose output is safe for a terminal. It escapes control and invisible characters,
// which doesn't change the decoded value.
func NewJSONEncoder(w io.Writer) *json.Encoder {
	encoder := json.NewEncoder(plainJSON{w})
	encoder.SetEscapeHTML(false)
	return encoder
}

// A plainJSON applies EscapeJSON to its input. It relies on json.Encoder passing a complete value to each Write.
type plainJSON struct{ io.Writer }

func (w plainJSON) Write(text []byte) (int, error) {
	if _, err := w.Writer.Write(EscapeJSON(text)); err != nil {
		return 0, err
	}

	return len(text), nil
}

// EscapeJSON replaces control and invisible characters in encoded JSON with \u escapes.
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

// PrintLines prints human-readable output. On a terminal, it wraps long table rows. It leaves sentences for the
// terminal to wrap, so that commands in them can be copied intact.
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

// Printf prints to standard output. It sanitizes the text, which may include input from other users.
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

// plainText applies text.Line to each line of output.
func plainText(output string) string {
	lines := strings.Split(output, "\n")
	for i := range lines {
		lines[i] = text.Line(lines[i])
	}

	return strings.Join(lines, "\n")
}

// CLILine returns a redis-cli command line for the user to copy. It includes the server's address, since redis-cli
// defaults to localhost, and prompts for the password if there is one.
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
