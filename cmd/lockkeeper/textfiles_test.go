package main

import (
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func encode(t *testing.T, e encoding.Encoding, text string) string {
	t.Helper()
	encoded, err := e.NewEncoder().String(text)
	require.NoError(t, err)
	return encoded
}

// savedAs returns text in the encodings and line endings that editors produce.
func savedAs(t *testing.T, text string) map[string]string {
	t.Helper()
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"with a BOM":           "\uFEFF" + text,
		"by Notepad":           "\uFEFF" + crlf,
		"with CR":              strings.ReplaceAll(text, "\n", "\r"),
		"as UTF-16":            encode(t, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), crlf),
		"as big-endian UTF-16": encode(t, unicode.UTF16(unicode.BigEndian, unicode.UseBOM), text),
	}
}

const savedFlush = `job: players
database: sqlite:players.db
mappings:
  - {keys: "player:{id}", table: player, key: {id: int64}, columns: {town: {type: text, default: "Köln"}}}
`

const savedSchedule = `schedule: nightly
timezone: UTC
jobs:
  - name: report
    cron: "30 2 * * *"
    shell: |
      set -e
      cd "/srv/Bücher"
      ./report
`

func TestFileEncodingDoesNotAffectResults(t *testing.T) {
	server := redistest.Start(t, redistest.TLS(), redistest.Args("--requirepass", "geheim ß"))
	folder := t.TempDir()
	files := map[string]string{
		"players.yaml": savedFlush, "nightly.yaml": savedSchedule, "password": "geheim ß\n",
		"ca":   clitest.ReadFile(t, configGet(t, server, "tls-ca-cert-file")),
		"cert": clitest.ReadFile(t, configGet(t, server, "tls-cert-file")),
		"key":  clitest.ReadFile(t, configGet(t, server, "tls-key-file")),
	}
	server.Do(t, "CONFIG", "SET", "tls-auth-clients", "yes")

	path := func(name string) string { return filepath.Join(folder, name) }
	write := func(convert func(text string) string) {
		for name, text := range files {
			overwrite(t, path(name), convert(text))
		}
	}
	read := func() (results []clitest.Result) {
		for _, args := range [][]string{
			{"flush", "check", "-f", path("players.yaml")},
			{"schedule", "check", "-f", path("nightly.yaml")},
			{"ls", "--redis", "rediss://" + server.Addr(), "--redis-password-file", path("password"),
				"--redis-ca-file", path("ca"), "--redis-cert-file", path("cert"), "--redis-key-file", path("key")},
		} {
			results = append(results, clitest.Run(t, args...))
		}
		fromInput := clitest.Command(t, nil, "flush", "check", "-f", "-")
		fromInput.Stdin = strings.NewReader(clitest.ReadFile(t, path("players.yaml")))
		return append(results, clitest.RunCommand(t, fromInput))
	}

	write(func(text string) string { return text })
	want := read()
	for _, r := range want {
		r.Assert(t, cli.ExitOK, "", "")
	}

	for variant := range savedAs(t, "") {
		write(func(text string) string { return savedAs(t, text)[variant] })
		for i, r := range read() {
			assert.Equal(t, r, want[i], variant)
		}
	}
}

func TestUnsupportedEncodingIsRejectedWithPosition(t *testing.T) {
	latin := encode(t, charmap.Windows1252, savedSchedule)
	utf16 := encode(t, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), savedSchedule)
	for _, tt := range []struct{ name, text, want string }{
		{name: "Windows-1252", text: latin, want: ":8:17: invalid UTF-8 byte 0xFC; save the file as UTF-8\n"},
		{name: "NUL", text: "schedule: nightly\r\njobs:\x00\r\n", want: ":2:6: unexpected NUL byte; save the file as UTF-8\n"},
		{name: "UTF-16 without a BOM", text: utf16, want: ":1:2: unexpected NUL byte; save the file as UTF-8\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := clitest.WriteFile(t, "nightly.yaml", tt.text)

			r := clitest.Run(t, "schedule", "check", "-f", file)

			r.Assert(t, cli.ExitUsage, "", "lockkeeper: 1 error; nothing was changed\n"+file+tt.want)
		})
	}
}
