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
	write := func(name, text string) { overwrite(t, in(name), text) }
	swapData := func(version string) { // as the kubelet updates a ConfigMap volume
		require.NoError(t, os.Mkdir(in(version), 0o700))
		write(version+"/file", version)
		require.NoError(t, os.Symlink(version, in("..data_tmp")))
		require.NoError(t, os.Rename(in("..data_tmp"), in("..data")))
	}

	parse := func(text []byte, _ string) (*config.Schedule, error) {
		return &config.Schedule{Name: string(text)}, nil
	}
	w := &watcher{source: &source{path: in("file"), parse: parse}}

	now := time.Now()
	const ready, notReady = true, false
	requireReady := func(after time.Duration, want bool) {
		t.Helper()
		now = now.Add(after)
		got := w.poll(now)
		require.Equal(t, got, want, string(w.latest.text))
	}
	assertLoadsOnce := func(want string) {
		t.Helper()
		requireReady(watchEvery, notReady)
		requireReady(settleTime, ready)
		got, err := w.load()
		require.NoError(t, err)
		assert.Equal(t, got.Name, want)
		requireReady(time.Hour, notReady)
	}

	swapData("v1")
	require.NoError(t, os.Symlink("..data/file", in("file")))
	assertLoadsOnce("v1")
	swapData("v2")
	assertLoadsOnce("v2")

	require.NoError(t, os.Rename(in("file"), in("file~"))) // as an editor saves
	requireReady(watchEvery, notReady)
	for _, partial := range []string{"", "s", "sl", "slo"} {
		write("file", partial)
		requireReady(watchEvery, notReady)
		requireReady(watchEvery, notReady)
	}
	write("file", "slow")
	assertLoadsOnce("slow")
}

func TestWatcherNeedsARegularFile(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"-", os.DevNull} {
		_, err := newWatcher(&source{path: path})
		assert.Error(t, err, path)
	}
}
