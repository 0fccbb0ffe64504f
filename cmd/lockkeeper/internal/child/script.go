package child

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// CheckScript returns an error if a command starts a script whose #! line can't work on this host. The system and the
// shell report that with [CodeNotFound], as if the script itself were missing. dir is the working directory, or "".
//
// Of a shell command line, it checks only the first word, and only if that is a path.
func CheckScript(args []string, dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}

	program := args[0]
	if len(args) == 3 && args[1] == "-c" && slices.Contains([]string{"sh", "bash"}, filepath.Base(program)) {
		if words := strings.Fields(args[2]); len(words) > 0 && strings.Contains(words[0], "/") {
			program = words[0]
		}
	}

	path, err := lookPath(program, dir)
	if err != nil {
		return nil // there is no script to check
	}

	words := readShebang(path)
	if len(words) == 0 {
		return nil
	}

	// A carriage return after an option can be harmless, as in "#!/usr/bin/perl -w".
	endsWithProgram := len(words) == 1 || len(words) == 2 && filepath.Base(words[0]) == "env"
	if endsWithProgram && strings.HasSuffix(words[len(words)-1], "\r") {
		return fmt.Errorf("%s has Windows (CRLF) line endings; convert it with: sed -i.bak 's/\\r$//' %s",
			path, text.ShellWord(path))
	}

	if _, err := os.Stat(inDir(words[0], dir)); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s needs the interpreter %q, which doesn't exist; install it, or correct the script's #! line",
			path, words[0])
	}

	return nil
}

// ExplainRelativePath adds a remedy if err says that program is in a relative directory of PATH. Such a program isn't
// started, because another user may have planted it in the working directory. Other errors are returned unchanged.
func ExplainRelativePath(err error, program string) error {
	if !errors.Is(err, exec.ErrDot) {
		return err
	}

	path, _ := exec.LookPath(program) // it returns the path along with ErrDot
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}

	return fmt.Errorf("%w; if you trust it, write its full path: %s", err, text.ShellWord(path))
}

// lookPath is exec.LookPath for a Unix program that is started in dir.
func lookPath(program, dir string) (string, error) {
	if strings.Contains(program, "/") {
		program = inDir(program, dir)
	}

	return exec.LookPath(program)
}

func inDir(path, dir string) string {
	if dir == "" || filepath.IsAbs(path) {
		return path
	}

	return dir + "/" + strings.TrimPrefix(path, "./")
}

// readShebang returns the words of a file's #! line, or nil if it can't read one. Like the kernel, it treats a
// carriage return as part of a word.
func readShebang(path string) []string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // opening a named pipe would block
		return nil
	}

	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }() // nothing was written

	head := make([]byte, 512)
	n, _ := file.Read(head) // 0 after an error
	line, _, _ := strings.Cut(string(head[:n]), "\n")
	line, isScript := strings.CutPrefix(line, "#!")
	if !isScript {
		return nil
	}

	return strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
}
