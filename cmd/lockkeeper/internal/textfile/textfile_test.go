package textfile

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestPasswordIsDecodedAndTrimmed(t *testing.T) {
	for text, want := range map[string]string{
		"secret":           "secret",
		"secret\r\n":       "secret",
		"secret\n\n":       "secret",
		"\uFEFFsecret\r\n": "secret",
		" a b ":            " a b ",
		"\xFE\xFF\x00\xDF": "ß",
		"":                 "",
		"\n":               "",

		// A password can contain any bytes.
		"caf\xE9\n": "caf\xE9",
		"a\rb\r\nc": "a\rb\r\nc",
		"\x80\x1A":  "\x80\x1A",
	} {
		assert.Equal(t, Password(text), want, strconv.Quote(text))
	}
}

func TestReadAnyEncodingKeepsInvalidUTF8(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(file, []byte("\uFEFF# Autorit\xE9\r\n-----BEGIN"), 0o600))

	text, err := ReadAnyEncoding(file)

	require.NoError(t, err)
	assert.Equal(t, string(text), "# Autorit\xE9\n-----BEGIN")
}

func TestReadFileRejectsTextThatItWouldMisread(t *testing.T) {
	for _, tt := range []struct{ name, data, want string }{
		{name: "trailing Ctrl-Z", data: "@daily rm old\x1A", want: "ends in a Ctrl-Z"},
		{name: "UTF-16 with a trailing Ctrl-Z", data: "\xFF\xFEa\x00\x1A\x00", want: "ends in a Ctrl-Z"},
		{name: "truncated UTF-16", data: "\xFF\xFEa\x00b", want: "invalid UTF-16"},
		{name: "unpaired surrogate", data: "\xFF\xFE\x00\xD8a\x00", want: "invalid UTF-16"},
		{name: "UTF-16 without a byte order mark", data: "a\x00b\x00", want: "unexpected NUL byte; save the file as UTF-8"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "crontab")
			require.NoError(t, os.WriteFile(file, []byte(tt.data), 0o600))

			_, err := ReadFile(file, MaxBytes)

			assert.ErrorContains(t, err, tt.want)
		})
	}
}

// endlessReader never ends, like /dev/zero.
type endlessReader struct{ read int64 }

func (e *endlessReader) Read(p []byte) (int, error) {
	e.read += int64(len(p))
	return len(p), nil
}

func TestReadEnforcesSizeLimit(t *testing.T) {
	_, err := Read(strings.NewReader("12345"), 5)
	assert.NoError(t, err)

	_, err = Read(strings.NewReader("123456"), 5)
	require.Error(t, err)
	assert.Equal(t, err.Error(), "file too large: the limit is 5 bytes")

	input := new(endlessReader)
	_, err = Read(input, MaxBytes)
	require.Error(t, err)
	assert.LessOrEqual(t, input.read, 4*MaxBytes)

	file := filepath.Join(t.TempDir(), "large")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Truncate(file, 1<<40)) // a sparse file that wouldn't fit in memory
	_, err = ReadFile(file, MaxBytes)
	require.Error(t, err)
	assert.Equal(t, err.Error(), "file too large: 1099511627776 bytes, and the limit is 1048576")
}

func FuzzRead(f *testing.F) {
	for _, text := range []string{
		"a: ü\r\n", "\xFF\xFEa\x00", "a\x00b\x00", "\x00a\x00b", "\xE4", "\x1A", "\uFEFF\uFEFF", "\r",
	} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		text, err := Read(bytes.NewReader(data), MaxBytes)
		if err != nil || CheckEncoding(text) != nil {
			return
		}

		assert.NotContains(t, string(text), "\r")
		assert.NotContains(t, string(text), "\x00")

		again, err := Read(bytes.NewReader(text), MaxBytes)
		assert.NoError(t, err)
		assert.LessOrEqual(t, len(again), len(text), "reading the text again must not expand it")
	})
}
