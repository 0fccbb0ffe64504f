package monitor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A caller that has only a flush job's name can't suggest every command, because some need the job's mappings. Those
// are in a config file or in Go code, and the workers report which.

// FlushOnRedis returns the origin of a flush job with the status s, for a caller without a config file.
func FlushOnRedis(job string, s flush.Status) Origin {
	o := Origin{group: "flush", name: job}
	for i := range s.Members {
		definedIn := s.Members[i].DefinedIn
		if i > 0 && definedIn != o.definedIn {
			o.definedIn = ""
			break
		}

		o.definedIn = definedIn
	}

	return o
}

// subcommandsByName are the flush subcommands that accept a job name instead of a config file.
var subcommandsByName = []string{"status", "drain", "pause", "resume", "parked", "forget"}

// goEquivalents maps each other suggested command to what a Go program does instead. A %q stands for its argument.
var goEquivalents = map[string]string{
	"run":                  "engine.Run(ctx, locks)",
	"run --adopt-database": "Config.AdoptDatabase = true",
	recreateTables:         "flush.Open with Config.AdoptDatabase = true",
	"migrate":              "SQL.Migrate, then SQL.CheckMappings",
	"check --tables":       "engine.PreviewPauses(ctx)",
	"plan":                 "engine.Plan(ctx, nil, flush.PlanOptions{})",
	"resync":               `engine.Resync(ctx, "", nil)`,

	"load --dry-run":                   "engine.Load(ctx, nil, flush.LoadOptions{DryRun: true})",
	"load --dry-run --prefer database": "engine.Load(ctx, nil, flush.LoadOptions{DryRun: true, Prefer: flush.PreferDatabase})",
	"load --prefer database":           "engine.Load(ctx, nil, flush.LoadOptions{Prefer: flush.PreferDatabase})",
	"load --prefer redis":              "engine.Load(ctx, nil, flush.LoadOptions{Prefer: flush.PreferRedis})",
	"load --table TABLE":               "engine.Load(ctx, nil, flush.LoadOptions{Table: table})",
	"verify --table":                   "engine.Verify(ctx, nil, flush.VerifyOptions{Table: %q})",
}

// isFlushByName reports whether o is from FlushOnRedis.
func (o Origin) isFlushByName() bool { return o.group == "flush" && o.name != "" }

// flushCommandByName is shellCommand for the origin from FlushOnRedis.
func (o Origin) flushCommandByName(verb string, args []string) string {
	words := strings.Fields(verb)
	if slices.Contains(subcommandsByName, words[0]) {
		job := []string{o.name}
		if strings.HasPrefix(o.name, "-") {
			job = []string{"--", o.name}
		}

		return o.commands.Line(slices.Concat([]string{"flush"}, words, args, job)...)
	}

	return FlushFile("FILE", 0).WithCommands(o.commands).shellCommand(verb, args)
}

// goEquivalent returns the Go code for a command that needs the mappings, or "" if they are known to be in a file.
func (o Origin) goEquivalent(verb string, args []string) string {
	inGo, hasEquivalent := goEquivalents[verb]
	if !hasEquivalent || !o.isFlushByName() || o.definedIn == flushstate.DefinedInFile {
		return ""
	}

	if len(args) > 0 {
		return fmt.Sprintf(inGo, args[0])
	}

	return inGo
}

// isGo reports whether all of the job's workers are known to be Go programs, which have no config file.
func (o Origin) isGo() bool { return o.definedIn == flushstate.DefinedInGo }

// fileOrGo returns the wording that fits where the job is defined.
func (o Origin) fileOrGo(forFile, forGo string) string {
	if o.isGo() {
		return forGo
	}

	return forFile
}

// settings names what an operator edits to change the job.
func (o Origin) settings() string { return o.fileOrGo("config file", "Go code") }

// Reference names what the workers' mappings are compared with.
func (o Origin) Reference() string {
	if o.name != "" {
		return "the newest worker's"
	}

	return "the config file"
}

// Origin returns the source of the job's settings.
func (s *Flush) Origin() Origin { return s.origin }
