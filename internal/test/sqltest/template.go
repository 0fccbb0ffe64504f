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

// cacheFolder keeps MySQL and the templates, below the user's folder for caches.
const cacheFolder = "lockkeeper-tests"

// initData makes the data folder of a new server. The command that does so takes seconds, so its result is kept as a
// template, and later servers get a copy. Without a usable cache, each server runs the command.
func (s *Server) initData(initialize *exec.Cmd) error {
	template, err := s.templatePath(initialize)
	if err == nil {
		defer lockTemplate(template)()

		if os.CopyFS(s.data(), os.DirFS(template)) == nil {
			return nil
		}
	}

	if err := os.RemoveAll(s.data()); err != nil {
		return err
	}

	initialize.Dir = s.folder.path
	if out, err := initialize.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", initialize.Path, err, out)
	}

	if err == nil {
		saveTemplate(template, s.data())
	}

	return nil
}

// templatePath returns where the result of a command is kept. Each user, version of the program and list of
// arguments has a template of its own.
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

// lockTemplate waits while another server makes the same template. The lock only saves work, so it may fail.
func lockTemplate(template string) (unlock func() error) {
	file, err := os.Create(template + ".lock")
	if err == nil {
		_ = syscall.Flock(int(file.Fd()), syscall.LOCK_EX)
	}

	return file.Close
}

// saveTemplate copies a data folder if it can. The copy gets its name when it is complete, so that no other process
// sees a part of it.
func saveTemplate(template, data string) {
	partial, err := os.MkdirTemp(filepath.Dir(template), "partial-")
	if err != nil {
		return
	}
	defer os.RemoveAll(partial)

	if os.CopyFS(partial, os.DirFS(data)) == nil {
		_ = os.Rename(partial, template) // fails if another process has been faster
	}
}
