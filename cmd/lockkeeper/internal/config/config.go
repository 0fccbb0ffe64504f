package config

import (
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/store"
)

// The limits of a file.
const (
	leastInterval = time.Millisecond
	leastTTL      = 100 * time.Millisecond
	leastParked   = 1e-6
)

// A File is the content of a flush's file.
type File struct {
	Name     string // of the file
	Job      string
	Database string // "" when the file has none
	Interval time.Duration
	TTL      time.Duration
	Batch    int // 0 if the file has none

	// MaxParked, AcceptEmpty and AcceptRestored are those of flush.Config.
	MaxParked      float64
	AcceptEmpty    bool
	AcceptRestored bool

	Mappings []flush.Mapping
}

// Flush returns the file as the config of an engine.
func (f *File) Flush() flush.Config {
	return flush.Config{
		Job: f.Job, Mappings: f.Mappings, Batch: f.Batch, Interval: f.Interval, MaxParked: f.MaxParked,
		AcceptEmpty: f.AcceptEmpty, AcceptRestored: f.AcceptRestored,
	}
}

// Lines with which the outermost parts of files begin.
var (
	ofSchedule = regexp.MustCompile(`(?m)^["']?(schedule|jobs)["']?\s*:`)
	ofFlush    = regexp.MustCompile(`(?m)^["']?mappings["']?\s*:`)
)

// ofCrontab fits a line of a crontab that runs a command. YAML has none at the beginning of a line.
var ofCrontab = regexp.MustCompile(`(?m)^-?(?:@[a-z]+|(?:[\d*/,-]+[ \t]+){2}(?:[\w*/,?-]+[ \t]+){2}[\w*/,?-]+)[ \t]+\S`)

// IsSchedule reports whether a file is meant to describe a schedule, even if it has mistakes.
func IsSchedule(text []byte) bool { return ofSchedule.Match(text) && !ofFlush.Match(text) }

// isFlush reports whether a file is meant to describe a flush.
func isFlush(text []byte) bool { return ofFlush.Match(text) && !ofSchedule.Match(text) }

// A Check returns the mistake in a mapping of a job, or nil.
type Check func(job string, m *flush.Mapping) error

// Parse reads the text of a file, and touches nothing else. The error is an *Errors. If the file has no
// other mistake, Parse also makes the checks.
func Parse(text []byte, filename string, checks ...Check) (*File, error) {
	r := &reader{file: filename}
	if IsSchedule(text) {
		r.fail(nil, "this is a schedule file, not a flush config file; see lockkeeper schedule --help")
		return nil, r.err()
	}

	f := &File{Name: filename, Interval: flush.DefaultInterval, TTL: lockkeeper.DefaultTTL, MaxParked: flush.DefaultMaxParked}
	if root := r.parse(text); root != nil {
		r.document(f, root)
	}

	if r.err() == nil {
		r.checkAll(f, checks)
	}

	r.explainBlanks()
	if err := r.err(); err != nil {
		return nil, err
	}

	// The reader should have found every mistake before this check.
	if _, err := flush.New(stub{}, stub{}, f.Flush()); err != nil {
		r.fail(nil, "%s", err)
		return nil, r.err()
	}

	return f, nil
}

// These fit a line with a place that flush init has left to the user. Only the second could pass for a setting.
var (
	blankOfInit = regexp.MustCompile(`^((?:[^#]*[\s:{\[])?)FILL_IN`)
	blankName   = regexp.MustCompile(`^[^#]*((field|constant): FILL_IN[,}]|FILL_IN: \{type)`)
)

// explainBlanks reports the open questions of flush init, in place of the mistakes that follow from them.
func (r *reader) explainBlanks() {
	if !slices.ContainsFunc(r.lines, blankName.MatchString) && (r.errors == nil || !slices.ContainsFunc(r.lines, blankOfInit.MatchString)) {
		return
	}

	r.errors = nil
	for i, line := range r.lines {
		if before := blankOfInit.FindStringSubmatch(line); before != nil {
			r.failAt(i+1, utf8.RuneCountInString(before[1])+1, "FILL_IN is a placeholder from flush init; replace it as described in the nearby comments")
		}
	}
}

// document reads the outermost level.
func (r *reader) document(f *File, root *node) {
	o := r.object(root, "the file", "job", "database", "interval", "batch", "ttl", "max_parked", "accept_empty", "accept_restored", "mappings")
	for name, e := range o {
		switch name {
		case "job":
			if f.Job, _ = r.text(e); f.Job != "" {
				r.checkJob(e, f.Job)
			}
		case "database":
			if f.Database, _ = r.text(e); f.Database != "" {
				r.checkDatabase(e, f.Database)
			}
		case "interval":
			f.Interval = r.duration(e, leastInterval)
		case "ttl":
			f.TTL = r.duration(e, leastTTL)
		case "batch":
			f.Batch = r.integer(e, 1, flush.MaxBatch)
		case "max_parked":
			f.MaxParked = r.share(e, leastParked)
		case "accept_empty":
			f.AcceptEmpty = r.boolean(e)
		case "accept_restored":
			f.AcceptRestored = r.boolean(e)
		case "mappings":
			r.mappings(f, e)
		}
	}

	r.need(root, o, "%q is missing", "job", "mappings")
}

func (r *reader) checkJob(e entry, job string) {
	if _, err := flush.NewProducer(stub{}, "", job); err != nil {
		r.fail(e.value, "%s", plain(err))
	}
}

// checkDatabase does not repeat the URL, which may have a password.
func (r *reader) checkDatabase(e entry, url string) {
	_, err := store.Parse(url)
	if err == nil {
		return
	}

	if advice := VariableAdvice(url); advice != "" {
		r.fail(e.value, "%s", advice)
		return
	}

	r.fail(e.value, "%s", err)
}

// variableInURL matches $NAME at the start of a URL, and ${NAME} anywhere. Elsewhere, a bare $ is likely part of a password.
var variableInURL = regexp.MustCompile(`^\$[\w(]|\$\{\w+[}:]`)

// VariableAdvice returns a hint if a config file's database URL seems to refer to an environment variable, or else "".
func VariableAdvice(url string) string {
	if !variableInURL.MatchString(url) {
		return ""
	}

	return "database: environment variables are not expanded in a config file; " +
		`remove this setting and pass the URL in the environment, as in LOCKKEEPER_DATABASE="$DATABASE_URL"`
}

// plain removes the package's name from an error.
func plain(err error) string { return strings.TrimPrefix(err.Error(), "flush: ") }

// A stub stands for the connection and the database in checks that use neither.
type stub struct {
	lockkeeper.Conn
	flush.Sink
}
