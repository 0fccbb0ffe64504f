package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxBytes is the size limit for config, password and certificate files.
const MaxBytes = 1 << 20

// An Error describes a problem, such as invalid encoding, at a position in a file.
type Error struct {
	Line, Column int // 1-based
	Message      string
}

func (e *Error) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Message)
}

// Read reads a file of at most maxBytes, converting UTF-16 with a byte order mark to UTF-8, and line endings to LF. Other
// encodings are left unchanged; use CheckEncoding to reject them.
func Read(r io.Reader, maxBytes int64) ([]byte, error) {
	data, err := readAll(r, maxBytes)
	if err != nil {
		return nil, err
	}

	// Either character could end up in a command or a value that the user never wrote.
	const replacement, ctrlZ = "\uFFFD", "\x1A"
	text := decode(data)
	if bytes.Contains(text, []byte(replacement)) && !bytes.Contains(data, []byte(replacement)) {
		return nil, errors.New("invalid UTF-16; save the file as UTF-8")
	}
	if bytes.HasSuffix(text, []byte(ctrlZ)) {
		return nil, errors.New("the file ends in a Ctrl-Z character (0x1A); remove it")
	}

	return normalizeNewlines(text), nil
}

// CheckEncoding returns an error for the first NUL or invalid UTF-8 byte in text, or nil.
func CheckEncoding(text []byte) *Error {
	for i := 0; i < len(text); {
		c, size := utf8.DecodeRune(text[i:])
		switch {
		case c == 0:
			return errorAt(text, i, "unexpected NUL byte")
		case c == utf8.RuneError && size == 1:
			return errorAt(text, i, fmt.Sprintf("invalid UTF-8 byte 0x%X", text[i]))
		}

		i += size
	}

	return nil
}

// errorAt returns the error about the byte at i.
func errorAt(text []byte, i int, message string) *Error {
	before := text[:i]
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return &Error{bytes.Count(before, []byte("\n")) + 1, utf8.RuneCount(line) + 1, message + "; save the file as UTF-8"}
}

// ReadFile reads a file as Read does. The error is an *Error if the file is neither UTF-8 nor UTF-16.
func ReadFile(name string, maxBytes int64) ([]byte, error) {
	text, err := open(name, func(f *os.File) ([]byte, error) { return Read(f, maxBytes) })
	if err != nil {
		return nil, err
	}

	if e := CheckEncoding(text); e != nil {
		return nil, e
	}

	return text, nil
}

// ReadAnyEncoding reads a file without validating its encoding, for formats that allow arbitrary bytes in places such
// as comments or between certificates.
func ReadAnyEncoding(name string) ([]byte, error) {
	return open(name, func(f *os.File) ([]byte, error) { return Read(f, MaxBytes) })
}

// ReadBytes reads a file without any conversion.
func ReadBytes(name string) ([]byte, error) {
	return open(name, func(f *os.File) ([]byte, error) { return readAll(f, MaxBytes) })
}

// ReadPassword reads a file that contains only a password.
func ReadPassword(name string) (string, error) {
	data, err := ReadBytes(name)
	return Password(string(data)), err
}

// Password extracts a password from the contents of a file or environment variable. It trims trailing newlines, which
// editors and secret stores add. Invalid UTF-8 is preserved, because a password may contain any bytes.
func Password(text string) string {
	return string(bytes.TrimRight(decode([]byte(text)), "\r\n"))
}

// open calls read with an open file.
func open(name string, read func(*os.File) ([]byte, error)) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, cause(err)
	}
	defer func() { _ = f.Close() }() // it was only read

	text, err := read(f)
	return text, cause(err)
}

// cause strips the file name from an error, because callers add it along with the flag name.
func cause(err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		return path.Err
	}

	return err
}

// readAll reads all of r, and fails if it exceeds maxBytes. An oversized regular file is rejected without being read.
func readAll(r io.Reader, maxBytes int64) ([]byte, error) {
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > maxBytes {
			return nil, fmt.Errorf("file too large: %d bytes, and the limit is %d", info.Size(), maxBytes)
		}
	}

	data, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
	if err == nil && int64(len(data)) > maxBytes {
		return nil, fmt.Errorf("file too large: the limit is %d bytes", maxBytes)
	}

	return data, err
}

// decode strips a byte order mark, and converts the UTF-16 that it announces to UTF-8. Anything else is left unchanged.
func decode(data []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // invalid UTF-16 becomes U+FFFD, not an error
	return text
}

// normalizeNewlines converts CRLF and CR line endings to LF.
func normalizeNewlines(text []byte) []byte {
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
}
