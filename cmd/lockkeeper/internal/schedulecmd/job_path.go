package schedulecmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

// inJobPath returns one of a job's commands, with the full path of its program if that is in the job's own PATH. Any
// other program is left to the scheduler's PATH.
//
// A relative entry counts only if the job sets dir, and an empty one never does. Others may be able to plant a program
// in the directory that the scheduler happens to run in.
func inJobPath(job *config.Command, args []string) []string {
	dirs := slices.DeleteFunc(jobPath(job, args), func(dir string) bool {
		return dir == "" || !filepath.IsAbs(dir) && job.Dir == ""
	})
	program := searchPath(args[0], dirs, job.Dir)
	if program == "" {
		return args
	}

	return slices.Concat([]string{program}, args[1:])
}

// jobPath returns the entries of the job's own PATH, if they apply to a command's program. They don't apply to the
// shell that interprets a command, which searches them itself.
func jobPath(job *config.Command, args []string) []string {
	isShell := job.Line != nil || len(args) == 3 && args[0] == "sh" && args[1] == "-c"
	if isShell || filepath.Base(args[0]) != args[0] {
		return nil
	}

	path, _ := lookupVariable(job.Env, "PATH")
	return filepath.SplitList(path)
}

// findPathSurprises points out the programs of a job that depend on whose PATH is searched.
func findPathSurprises(job *config.Command) (findings []Finding) {
	for _, command := range []struct {
		setting string
		args    []string
	}{{"run", job.Args}, {"on_failure", job.OnFailure}} {
		if len(command.args) == 0 {
			continue
		}

		name := command.args[0]
		used := inJobPath(job, command.args)[0]
		ofShell := searchPath(name, jobPath(job, command.args), job.Dir)
		ofScheduler, err := exec.LookPath(name)
		switch {
		case ofShell != "" && ofShell != used:
			findings = append(findings, Finding{
				Problem: command.setting + " ignores " + ofShell + ", because the job's PATH has it in an empty or relative entry",
				Remedy:  "to use it, write its full path",
			})
		// Compare the directories, because a virtualenv's python is a link to the system's, but behaves differently.
		case used != name && err == nil && !isSameFile(filepath.Dir(used), filepath.Dir(ofScheduler)):
			findings = append(findings, Finding{
				Problem: command.setting + " starts " + used + " from the job's PATH, not " + ofScheduler + " from the scheduler's",
			})
		}
	}

	return findings
}

// searchPath returns the full path at which a shell finds a program, or "". dirs are the entries of PATH, and workDir
// is the working directory, or "" for this process's.
func searchPath(program string, dirs []string, workDir string) string {
	for _, dir := range dirs {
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
