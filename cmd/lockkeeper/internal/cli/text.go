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

// PrintLines prints human-readable output. See [Layout.Fit].
func PrintLines(w io.Writer, lines []string) error {
	return Fprintf(w, "%s\n", strings.Join(lines, "\n"))
}

// Fprintf prints human-readable text, which may include input from other users. See [Layout.Fit].
func Fprintf(w io.Writer, format string, args ...any) error {
	lines := LayoutOf(w).Fit(fmt.Sprintf(format, args...))
	_, err := io.WriteString(w, strings.Join(lines, "\n"))
	return err
}

// Printf calls Fprintf for standard output.
func (a *App) Printf(format string, args ...any) error { return Fprintf(a.Stdout, format, args...) }

// PrintResult prints the message of an operation that has succeeded, or returns its error.
func (a *App) PrintResult(message string, err error) error {
	if err != nil {
		return err
	}

	return a.Printf("%s\n", message)
}

// Notef calls Fprintf for standard error, where a failed write can't be reported.
func (a *App) Notef(format string, args ...any) { _ = Fprintf(a.Stderr, format, args...) }

// FormatTime returns a time for a table, and a dash for the zero time.
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}

	return t.UTC().Format(time.RFC3339)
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
