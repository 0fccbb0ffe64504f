package schedulecmd

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// Names of the crontab flags.
const (
	crontabFlag      = "crontab"
	crontabNameFlag  = "name"
	crontabUsersFlag = "crontab-users"
)

// AddCrontabFlags adds the flags for using a crontab instead of a schedule config file.
func AddCrontabFlags(c *cobra.Command) {
	c.Flags().String(crontabFlag, "", "crontab `file` to use instead of -f, or - for standard input")
	c.Flags().String(crontabNameFlag, "", "schedule `name` for the crontab (default: derived from the file name)")
	c.Flags().Bool(crontabUsersFlag, false, "use the system crontab format, with a user field before each command")
	_ = c.MarkFlagFilename(crontabFlag) // fails for an unknown flag only
}

// LoadCrontab loads the file named by --crontab, and checks whether cron also runs it. It returns nil if the flag
// is not set.
func LoadCrontab(a *cli.App, c *cobra.Command) (*config.Schedule, error) {
	src, err := readCrontab(a, c)
	if err != nil || src == nil {
		return nil, err
	}

	t, err := src.loadDeployed(c.Context())
	if err != nil {
		return nil, err
	}

	checkUserCrontab(c.Context(), t.Schedule, src.text)
	return t.Schedule, nil
}

// readCrontab reads the file that --crontab names. It returns nil without that flag.
func readCrontab(a *cli.App, c *cobra.Command) (*source, error) {
	file, err := c.Flags().GetString(crontabFlag)
	if err != nil || file == "" {
		for _, flag := range []string{crontabNameFlag, crontabUsersFlag} {
			if c.Flags().Changed(flag) {
				return nil, cli.Usagef("--%s requires --%s", flag, crontabFlag)
			}
		}

		return nil, err
	}

	if c.Flags().Changed(cli.FileFlag) {
		return nil, cli.Usagef("-f and --crontab are mutually exclusive")
	}

	name, _ := c.Flags().GetString(crontabNameFlag) // AddCrontabFlags defines these flags
	hasUsers, _ := c.Flags().GetBool(crontabUsersFlag)
	text, err := a.ReadNamed("--"+crontabFlag, file)
	if err != nil {
		return nil, err
	}

	o := config.Crontab{Name: name, Location: localZone(a.Env["TZ"]), HasUsers: hasUsers, Machine: localHost{a.Env["PATH"]}}
	if a.Env["TZ"] == "" {
		o.LocalTime = readLocalZoneFile()
	}

	parse := func(text []byte, file string) (*config.Schedule, error) {
		s, err := parseCrontab(text, file, o)
		if err != nil {
			return nil, err
		}

		o.Previous = s.Fingerprints
		noteMissingHomes(s)
		return s, nil
	}
	src := &source{path: file, text: text, parse: parse}
	located, _ := locateCrontab(file, o)
	if name == "" && isGenericName(located.Name) {
		src.genericName = located.Name
	}

	mayBeCommentedOut := len(config.Entries(text)) == 0 && bytes.ContainsRune(text, '#')
	if mayBeCommentedOut && located.Name != "" {
		src.recallPrevious = func(ctx context.Context) error {
			return a.OnConsole(0, func(k *cli.Console) (err error) {
				o.Previous, err = readFingerprints(ctx, k.Locks, located.Name)
				return k.Server.Explain(err)
			})
		}
	}

	return src, nil
}

// locateCrontab adds the options that a crontab's location implies. It also returns the absolute path, or "".
func locateCrontab(file string, o config.Crontab) (_ config.Crontab, path string) {
	path, err := filepath.Abs(file)
	if err != nil || file == "-" {
		return o, ""
	}

	applyPathDefaults(&o, path)
	return o, path
}

// parseCrontab parses a crontab with the options that its location implies.
func parseCrontab(text []byte, file string, o config.Crontab) (*config.Schedule, error) {
	o, path := locateCrontab(file, o)
	cronFile, isSame := findInCron(cronFiles, path, text)
	o.CronFile, o.HasUsers = cronFile, o.HasUsers || (isSame && hasUserColumn(cronFile))
	s, err := config.ParseCrontab(text, file, o)
	if err == nil && cronFile != "" {
		s.Notes = slices.Insert(s.Notes, 0, cronWarning(s, isSame))
	}

	return s, err
}

// localHost looks up users and programs on this host.
type localHost struct {
	path string // this process's PATH
}

func (localHost) HasUser(name string) bool {
	_, err := user.Lookup(name)
	return err == nil
}

func (h localHost) HasProgram(name string, env []string) bool {
	if path, ok := lookupVariable(env, "PATH"); ok {
		h.path = path
	}

	return searchPath(name, filepath.SplitList(h.path), "") != ""
}

const localZoneFile = "/etc/localtime"

// readLocalZoneFile returns the time zone in localZoneFile, or nil if cron couldn't use that file either.
func readLocalZoneFile() *time.Location {
	data, err := textfile.ReadBytes(localZoneFile)
	if err != nil {
		return nil
	}

	location, _ := time.LoadLocationFromTZData(localZoneFile, data) // nil on error
	return location
}

// localZone returns this host's time zone under a name that hosts can compare, or nil if the name is unknown. tz is
// the value of TZ.
func localZone(tz string) *time.Location {
	name := strings.TrimPrefix(tz, ":")
	if name == "" {
		link, err := os.Readlink(localZoneFile)
		if text, terr := textfile.ReadFile("/etc/timezone", textfile.MaxBytes); err != nil && terr == nil {
			link = strings.TrimSpace(string(text))
		} else if _, offset := time.Now().Zone(); os.IsNotExist(err) && offset == 0 { // as in containers
			link = "UTC"
		}

		name = link
	}

	if _, after, ok := strings.Cut(name, "zoneinfo/"); ok {
		name = after
	}

	if name == "Etc/UTC" { // hosts compare zones by name
		name = "UTC"
	}

	location, err := time.LoadLocation(name)
	if err != nil || name == "" || location == time.Local {
		return nil
	}

	return location
}

// withCronDefaults returns a copy of a crontab job with the user, working directory (the user's home) and variables
// that cron would use. Other jobs are returned unchanged.
func withCronDefaults(job *config.Command) (*config.Command, error) {
	if job.Line == nil {
		return job, nil
	}

	u, err := user.Current()
	if err != nil { // a container may have no user database
		u = &user.User{}
	}

	here := *job
	if job.User != "" && job.User != u.Username {
		current := u
		if u, err = user.Lookup(job.User); err != nil {
			return nil, err
		}

		if os.Getuid() != 0 && u.Uid != strconv.Itoa(os.Getuid()) {
			return nil, fmt.Errorf("the job must run as %s, but the scheduler runs as %s; only root can switch users", job.User, current.Username)
		}

		here.Account = u
	}

	env := []string{"SHELL=/bin/sh"}
	if u.Username != "" {
		env = append(env, "HOME="+u.HomeDir, "LOGNAME="+u.Username, "USER="+u.Username)
	}

	here.Env = append(env, job.Env...)
	here.Dir, _ = lookupVariable(here.Env, "HOME")
	if chosen, _ := lookupVariable(job.Env, "HOME"); chosen != "" { // a host that lacks it leaves the job to the others
		return &here, nil
	}

	if _, err := os.Stat(here.Dir); err != nil { // system users may have no home directory
		here.Dir = "/"
	}

	return &here, nil
}

// lookupVariable returns a variable's last value in a list of NAME=VALUE pairs.
func lookupVariable(env []string, name string) (value string, isSet bool) {
	for _, pair := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(pair, name+"="); ok {
			return value, true
		}
	}

	return "", false
}
