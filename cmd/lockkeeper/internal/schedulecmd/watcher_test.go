package schedulecmd

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestWatcherWaitsForChangesToSettle(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	must := func(err error) {
		t.Helper()
		require.NoError(t, err)
	}
	write := func(name, text string) { must(os.WriteFile(in(name), []byte(text), 0o600)) }
	swapData := func(version string) { // as the kubelet updates a ConfigMap volume
		must(os.Mkdir(in(version), 0o700))
		write(version+"/file", version)
		must(os.Symlink(version, in("..data_tmp")))
		must(os.Rename(in("..data_tmp"), in("..data")))
	}
	parse := func(text []byte, _ string) (*config.Schedule, error) {
		return &config.Schedule{Name: string(text)}, nil
	}
	w := &watcher{source: &source{path: in("file"), parse: parse}}
	now := time.Now()
	wantReady := func(after time.Duration, want bool) {
		t.Helper()
		now = now.Add(after)
		if got := w.poll(now); got != want {
			t.Fatalf("poll returned %t for %q", got, w.latest.text)
		}
	}
	wantOneLoad := func(want string) {
		t.Helper()
		wantReady(watchEvery, false)
		wantReady(settleTime, true)
		got, err := w.load()
		must(err)
		assert.Equal(t, got.Name, want)
		wantReady(time.Hour, false)
	}

	swapData("v1")
	must(os.Symlink("..data/file", in("file")))
	wantOneLoad("v1")
	swapData("v2")
	wantOneLoad("v2")

	must(os.Rename(in("file"), in("file~"))) // as an editor saves
	wantReady(watchEvery, false)
	for _, partial := range []string{"", "s", "sl", "slo"} {
		write("file", partial)
		wantReady(watchEvery, false)
		wantReady(watchEvery, false)
	}
	write("file", "slow")
	wantOneLoad("slow")
}

func TestWatcherNeedsARegularFile(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"-", os.DevNull} {
		_, err := newWatcher(&source{path: path})
		assert.Error(t, err, path)
	}
}
