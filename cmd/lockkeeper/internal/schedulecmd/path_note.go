package schedulecmd

import (
	"os"
	"os/exec"
	"path/filepath"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// findIgnoredPath points out a program that the job's own PATH would resolve differently than the scheduler's does, or
// returns nil. setting is "run" or "on_failure".
func findIgnoredPath(j *config.Command, setting, program string) *Finding {
	path, hasPath := lookupVariable(j.Env, "PATH")
	isShell := j.Line != nil || program == "sh" // a shell searches the job's PATH
	if !hasPath || isShell || filepath.Base(program) != program {
		return nil
	}

	intended := searchPath(program, path, j.Dir)
	if intended == "" {
		return nil
	}

	// Compare the directories, because a virtualenv's python is a link to the system's, but behaves differently.
	if actual, err := exec.LookPath(program); err == nil && isSameFile(filepath.Dir(actual), filepath.Dir(intended)) {
		return nil
	}

	return &Finding{
		Problem: setting + " looks for " + program + " in the scheduler's PATH, not in the job's",
		Remedy:  "to use the one in the job's PATH, write " + intended,
	}
}

// searchPath returns the full path at which a shell finds a program, or "". path is the value of PATH, and workDir is
// the working directory, or "" for this process's.
func searchPath(program, path, workDir string) string {
	for _, dir := range filepath.SplitList(path) {
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(workDir, dir)
		}

		candidate, err := filepath.Abs(filepath.Join(dir, program))
		if err != nil {
			continue
		}

		if found, err := exec.LookPath(candidate); err == nil {
			return found
		}
	}

	return ""
}

func isSameFile(a, b string) bool {
	first, _ := os.Stat(a) // nil on error, which matches no file
	second, _ := os.Stat(b)
	return os.SameFile(first, second)
}
