package schedulecmd

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

const (
	// watchEvery is how often the file is read. Polling by path also sees renames, symlink swaps and network file systems.
	watchEvery = time.Second

	// settleTime is how long the content must stay the same before it is loaded. Half a file is often valid.
	settleTime = 3 * time.Second
)

// A snapshot is the result of reading the file once.
type snapshot struct {
	text []byte
	err  error
}

func readSnapshot(path string) snapshot {
	info, err := os.Stat(path)
	if err != nil {
		return snapshot{err: err}
	}

	if !info.Mode().IsRegular() { // reading a pipe could block forever
		return snapshot{err: errors.New(path + " is not a regular file")}
	}

	text, err := textfile.ReadAnyEncoding(path)
	if err != nil {
		return snapshot{err: fmt.Errorf("%s: %w", path, err)}
	}

	return snapshot{text: text}
}

func (s snapshot) equal(other snapshot) bool {
	return bytes.Equal(s.text, other.text) && fmt.Sprint(s.err) == fmt.Sprint(other.err)
}

// A watcher detects changes to a schedule file, and receives SIGHUP.
type watcher struct {
	source  *source
	ticker  *time.Ticker // says when to poll
	hangups chan os.Signal

	loaded    snapshot // at the last attempt to load the file, successful or not
	latest    snapshot
	changedAt time.Time // when latest was first read
}

// newWatcher returns a watcher, which must be closed. From now on, SIGHUP does not stop the process.
func newWatcher(src *source) (*watcher, error) {
	if src.path == "-" || readSnapshot(src.path).err != nil {
		return nil, cli.Usagef("--reload can't read %s a second time; save the schedule in a regular file", cli.QuoteArg(src.path))
	}

	first := snapshot{text: src.text}
	w := &watcher{source: src, ticker: time.NewTicker(watchEvery), hangups: make(chan os.Signal, 1), loaded: first, latest: first}
	signal.Ignore(syscall.SIGHUP) // unregisters the program's handler; with Reset, a signal in between would be fatal
	signal.Notify(w.hangups, syscall.SIGHUP)
	return w, nil
}

func (w *watcher) close() {
	w.ticker.Stop()
	signal.Stop(w.hangups)
}

// poll reads the file, and reports whether it has new content that has stopped changing.
func (w *watcher) poll(now time.Time) (isReady bool) {
	if current := readSnapshot(w.source.path); !current.equal(w.latest) {
		w.latest = current
		w.changedAt = now
	}

	return !w.latest.equal(w.loaded) && now.Sub(w.changedAt) >= settleTime
}

// load parses what the last poll has read.
func (w *watcher) load() (scheduleFile, error) {
	w.loaded = w.latest
	if w.loaded.err != nil {
		return scheduleFile{}, w.loaded.err
	}

	return w.source.load(w.loaded.text)
}
