package textfile

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestPassword(t *testing.T) {
	for text, want := range map[string]string{
		"secret": "secret", "secret\r\n": "secret", "secret\n\n": "secret", "\uFEFFsecret\r\n\x1A": "secret", " a b ": " a b ",
		"s\x00e\x00c\x00r\x00e\x00t\x00\n\x00": "secret", "\xFE\xFF\x00\xDF": "ß", "": "", "\n": "",
		"caf\xE9\n": "caf\xE9", "a\rb\r\nc": "a\rb\r\nc", "\xFF\xFE\x00": "\xFF\xFE\x00", "\x80\x1A": "\x80\x1A", // a password can be any bytes
	} {
		assert.Equal(t, Password(text), want, text)
	}
}

func TestPEMWithOtherText(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(file, []byte("\uFEFF# Autorit\xE9\r\n-----BEGIN"), 0o600))
	text, err := ReadAnyEncoding(file)
	require.NoError(t, err, text)
	assert.Equal(t, string(text), "# Autorit\xE9\n-----BEGIN", text)
}

// endless never ends, like /dev/zero.
type endless struct{ read int64 }

func (e *endless) Read(p []byte) (int, error) {
	e.read += int64(len(p))
	return len(p), nil
}

func TestSize(t *testing.T) {
	_, err := Read(strings.NewReader("12345"), 5)
	assert.NoError(t, err)
	_, err = Read(strings.NewReader("123456"), 5)
	require.Error(t, err)
	assert.Equal(t, err.Error(), "file too large: the limit is 5 bytes")
	input := new(endless)
	_, err = Read(input, MaxBytes)
	require.Error(t, err)
	assert.LessOrEqual(t, input.read, 4*MaxBytes)
	file := filepath.Join(t.TempDir(), "large")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	// too large for the memory
	require.NoError(t, os.Truncate(file, 1<<40))
	_, err = ReadFile(file, MaxBytes)
	require.Error(t, err)
	assert.Equal(t, err.Error(), "file too large: 1099511627776 bytes, and the limit is 1048576")
}

func FuzzRead(f *testing.F) {
	for _, text := range []string{"a: ü\r\n", "\xFF\xFEa\x00", "a\x00b\x00", "\x00a\x00b", "\xE4", "\x1A", "\uFEFF\uFEFF", "\r"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		text, err := Read(bytes.NewReader(data), MaxBytes)
		if err != nil || CheckEncoding(text) != nil {
			return
		}
		if again, err := Read(bytes.NewReader(text), MaxBytes); err != nil || bytes.ContainsAny(text, "\r\x00") || len(again) > len(text) {
			t.Errorf("%q becomes %q, and that %q, %v", data, text, again, err)
		}
	})
}
