package schedulecmd

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
)

const (
	shellWordPattern = `(?:'[^']*'|"[^"]*"|[^\s;&|()<>'"])+`

	// Only -w, -E and their long forms take a value before the file name; see flock(1).
	flockOptionPattern = `(?:-[a-zA-Z]*[wE]|--wait|--timeout|--conflict-exit-code)\s+\S+|-\S+`
)

var (
	// flockCall captures the options of flock, and its file or file descriptor.
	flockCall = regexp.MustCompile(`(?:^|[\s/;&|('"])flock((?:\s+(?:` + flockOptionPattern + `))*)\s+(` + shellWordPattern + `)`)

	sharedOption    = regexp.MustCompile(`\s(?:--shared|-[a-zA-Z]*s)`)
	redirection     = regexp.MustCompile(`\b(\d+)[<>]>?\s*(` + shellWordPattern + `)`)
	changeDirectory = regexp.MustCompile(`\bcd\s+` + shellWordPattern)
)

// A lockFile identifies a file that a job passes to flock.
type lockFile struct {
	name  string
	scope string // what else determines the file, unless name is an absolute path
}

// A fileLock is one call of flock.
type fileLock struct {
	file        lockFile
	isExclusive bool
}

// findSharedFileLocks reports jobs that rely on flock to exclude each other, which works only within one host.
func findSharedFileLocks(s *config.Schedule) (findings []Finding) {
	var exclusive []lockFile
	users := make(map[lockFile][]*config.Command)
	for i := range s.Jobs {
		job := &s.Jobs[i]
		for _, lock := range listFileLocks(job) {
			if lock.isExclusive && !slices.Contains(exclusive, lock.file) {
				exclusive = append(exclusive, lock.file)
			}

			if !slices.Contains(users[lock.file], job) {
				users[lock.file] = append(users[lock.file], job)
			}
		}
	}

	remedy := `define "semaphores: {NAME: 1}", and add "semaphore: NAME" to each job`
	if s.Crontab != nil {
		remedy = "replace each flock with lockkeeper run NAME --redis URL -- COMMAND; for flock -n, add --wait 0, or the job waits instead of skipping"
	}

	for _, file := range exclusive {
		jobs := users[file]
		if len(jobs) < 2 || haveDistributedLock(jobs) {
			continue
		}

		var names []string
		for _, job := range jobs {
			names = append(names, cmp.Or(job.Source, job.Name))
		}

		findings = append(findings, Finding{
			Problem:     "flock locks " + file.name + " on one host only",
			Consequence: strings.Join(names, " and ") + " can overlap on different hosts",
			Remedy:      remedy,
		})
	}

	return findings
}

// haveDistributedLock reports whether all jobs share a one-slot semaphore, or all call lockkeeper run.
func haveDistributedLock(jobs []*config.Command) bool {
	lacksSemaphore := func(j *config.Command) bool { return j.Semaphore.Slots != 1 || j.Semaphore != jobs[0].Semaphore }
	lacksRun := func(j *config.Command) bool { return !nestedRun.MatchString(joinCommand(j.Args)) }
	return !slices.ContainsFunc(jobs, lacksSemaphore) || !slices.ContainsFunc(jobs, lacksRun)
}

// listFileLocks returns the calls of flock that a job's command appears to make.
func listFileLocks(job *config.Command) (locks []fileLock) {
	line := joinCommand(job.Args)
	openFiles := make(map[string]string) // by file descriptor
	for _, match := range redirection.FindAllStringSubmatch(line, -1) {
		openFiles[match[1]] = match[2]
	}

	for _, match := range flockCall.FindAllStringSubmatch(line, -1) {
		options, name := match[1], match[2]
		if opened, isDescriptor := openFiles[name]; isDescriptor {
			name = opened
		}

		file := lockFile{name: path.Clean(strings.NewReplacer(`"`, "", "'", "").Replace(name))}
		if !path.IsAbs(file.name) {
			file.scope = job.User + "\n" + job.Dir + "\n" + changeDirectory.FindString(line)
		}

		locks = append(locks, fileLock{file: file, isExclusive: !sharedOption.MatchString(options)})
	}

	return locks
}
