package sqltest

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// cacheFolder is the subdirectory of the user's cache directory that holds MySQL and the templates.
const cacheFolder = "lockkeeper-tests"

// initData creates a new server's data directory. Initialization takes seconds, so the result is cached as a template
// that later servers copy. Without a usable cache, every server runs the command.
func (s *Server) initData(initialize *exec.Cmd) error {
	template, err := s.templatePath(initialize)
	if err == nil {
		defer lockTemplate(template)()

		if os.CopyFS(s.dataDir(), os.DirFS(template)) == nil {
			return nil
		}
	}

	if err := os.RemoveAll(s.dataDir()); err != nil {
		return err
	}

	initialize.Dir = s.folder.path
	if out, err := initialize.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", initialize.Path, err, out)
	}

	if err == nil {
		saveTemplate(template, s.dataDir())
	}

	return nil
}

// templatePath returns the cache path for a command's result, keyed by user, executable version and arguments.
func (s *Server) templatePath(initialize *exec.Cmd) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}

	program, err := os.Stat(initialize.Path)
	if err != nil {
		return "", err
	}

	command := strings.ReplaceAll(initialize.String(), s.folder.path, "")
	sum := sha256.Sum256(fmt.Appendln(nil, os.Getuid(), program.Size(), program.ModTime().Unix(), command))
	folder := filepath.Join(cache, cacheFolder)
	return filepath.Join(folder, fmt.Sprintf("empty-%s-%x", s.kind, sum[:8])), os.MkdirAll(folder, 0o755)
}

// lockTemplate blocks while another server creates the same template. The lock only avoids duplicate work, so errors
// are ignored.
func lockTemplate(template string) (unlock func() error) {
	file, err := os.Create(template + ".lock")
	if err == nil {
		_ = syscall.Flock(int(file.Fd()), syscall.LOCK_EX)
	}

	return file.Close
}

// saveTemplate caches a data directory, ignoring errors. It renames the copy into place, so that other processes never
// see a partial template.
func saveTemplate(template, data string) {
	partial, err := os.MkdirTemp(filepath.Dir(template), "partial-")
	if err != nil {
		return
	}
	defer os.RemoveAll(partial)

	if os.CopyFS(partial, os.DirFS(data)) == nil {
		_ = os.Rename(partial, template) // fails if another process saved it first
	}
}
