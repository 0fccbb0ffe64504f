package statuscmd

import (
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/web"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/statetest"
)

// Patterns for the first state and for the job's status word, on the home page and on a terminal.
var (
	pageBanner     = regexp.MustCompile(`<h1>.*?<b>(.*?)</b>`)
	pageRow        = regexp.MustCompile(`class="summary">.*?<b>(.*?)</b>`)
	terminalBanner = regexp.MustCompile(`^([A-Z' ]+): `)
	terminalRow    = regexp.MustCompile(`(?m)^(?:JOB|FLUSH) +STATUS  .*\n\S+ +(.*?)  `)
)

// otherWords has the status words that aren't a state's name in lowercase.
var otherWords = map[string][]string{
	monitor.StateOK:        {"OK", "no runs yet"},
	monitor.StateNoWrites:  {"Redis refuses writes"},
	monitor.StateNoProcess: {"no scheduler"},
	monitor.StateUnable:    {"can't run", "can't run on some hosts"},
	monitor.StateFailed:    {"failing"},
	monitor.StateLate:      {"late"},
	monitor.StateMissed:    {"missed"},
	monitor.StateJobPaused: {"paused"},
	monitor.StateEmptied:   {"halted (Redis emptied)"},
	monitor.StateRestored:  {"halted (restored)"},
	monitor.StateRedis:     {"waiting for Redis"},
}

// statesOfSchedulers don't keep a job from running, so they aren't its status.
var statesOfSchedulers = []string{monitor.StateReload, monitor.StateConfig, monitor.StateClock, monitor.StateZones}

func TestBannerRowAndTerminalAgreeForEveryState(t *testing.T) {
	t.Parallel()
	locks, err := lockkeeper.New(goredisconn.New(clitest.Redis(t, redistest.Start(t))), lockkeeper.Config{})
	require.NoError(t, err)
	c := monitor.NewCollector(locks)
	defer c.Close()

	for name, o := range overviewsOfOneJob() {
		t.Run(name, func(t *testing.T) {
			page := httptest.NewRecorder()
			web.HomePageOf(c, o)(page, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
			screen := clitest.Render(t, func(w io.Writer) error { return printOverview(t.Context(), &cli.Screen{Out: w}, c, o) })

			banner := find(t, pageBanner, page.Body.String())
			word := find(t, pageRow, page.Body.String())
			assert.Equal(t, find(t, terminalBanner, screen), banner)
			assert.Equal(t, find(t, terminalRow, screen), word)

			state := banner
			if len(o.Schedules) > 0 && slices.Contains(statesOfSchedulers, banner) {
				state = monitor.StateOK
			}

			isSameState := word == strings.ToLower(state) || slices.Contains(otherWords[state], word)
			assert.True(t, isSameState, "the banner says", banner, "but the row says", word)
		})
	}
}

// overviewsOfOneJob returns an overview for each example, with and without a Redis that refuses writes.
func overviewsOfOneJob() map[string]*monitor.Overview {
	overviews := make(map[string]*monitor.Overview)
	for _, example := range statetest.Examples() {
		for suffix, refusal := range map[string]*monitor.State{"": nil, ", full Redis": {Name: monitor.StateNoWrites, Fails: true}} {
			o := &monitor.Overview{Redis: monitor.Redis{Answers: true}}
			switch {
			case example.Schedule != nil && len(example.Schedule.Jobs) == 1:
				o.Schedules = append(o.Schedules, example.Schedule.WithRefusal(refusal))
			case example.Flush != nil:
				o.Flushes = append(o.Flushes, example.Flush.WithRefusal(refusal))
			default:
				continue
			}

			o.Judge(refusal)
			overviews[example.Name+suffix] = o
		}
	}

	return overviews
}

// A new state needs an example that leads with it, or the test above wouldn't cover it.
func TestEveryStateLeadsAnExample(t *testing.T) {
	covered := []string{
		monitor.StateUnreachable, monitor.StateUnread, monitor.StateLockLost, // they belong to no job
		monitor.StateNeverMatched, monitor.StateUnmarked, // only a strict check reports them
	}
	for _, o := range overviewsOfOneJob() {
		covered = append(covered, o.Summary()[0].Name)
	}

	files, err := filepath.Glob("../../../../internal/admin/monitor/*.go")
	require.NoError(t, err)
	var source strings.Builder
	for _, file := range files {
		source.WriteString(clitest.ReadFile(t, file))
	}

	declarations := regexp.MustCompile(`\bState\w+ += "([A-Z' ]+)"`).FindAllStringSubmatch(source.String(), -1)
	require.NotEqual(t, len(declarations), 0)
	for _, match := range declarations {
		assert.True(t, slices.Contains(covered, match[1]), "package statetest has no example for", match[1])
	}
}

// find returns the text of a pattern's first group.
func find(t *testing.T, pattern *regexp.Regexp, text string) string {
	t.Helper()
	match := pattern.FindStringSubmatch(text)
	require.Len(t, match, 2, "no match for", pattern, "in", text)
	return html.UnescapeString(match[1])
}
