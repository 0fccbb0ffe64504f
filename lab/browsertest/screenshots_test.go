package browsertest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestScreenshots takes the pictures for the README and the manual. They show the demo, a flush and a schedule:
//
//	make screenshots
func TestScreenshots(t *testing.T) {
	dir := os.Getenv("SCREENSHOTS")
	if dir == "" {
		t.Skip("make screenshots takes them")
	}
	server := redistest.Start(t)
	startFlush(t, server, 3, "1s")
	app, err := flush.NewProducer(goredisconn.New(binarytest.Redis(t, server)), "", "players")
	require.NoError(t, err)
	require.NoError(t, app.Set(t.Context(), "player:0", "points", "many"))
	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	writer.Go(func() {
		for i := 1; ctx.Err() == nil; i++ {
			_ = app.Set(ctx, fmt.Sprintf("player:%d", 1+i%5000), "points", strconv.Itoa(i)) // it fails when ctx ends
			time.Sleep(time.Duration(1+i/500%5) * time.Millisecond)
		}
	})
	file := binarytest.WriteFile(t, "nightly.yaml", `schedule: nightly
timezone: Europe/Berlin
jobs:
  - {name: report, cron: "30 2 * * MON-FRI", shell: "echo 'report.csv: No space left on device'; exit 1"}
  - {name: invoices, cron: "*/15 * * * *", shell: sleep 0.2}
  - {name: sync, every: 5s, shell: sleep 0.2}
`)
	for range 2 {
		binarytest.Start(t, nil, "schedule", "run", "-f", file, "--redis", server.URL())
	}
	redistest.WaitFor(t, "the schedule is there", func() bool { return server.Do(t, "EXISTS", binarytest.JobState) == int64(1) })
	run(t, "schedule", "trigger", "-f", file, "--redis", server.URL(), "report", "--wait")
	demo := binarytest.Start(t, nil, "demo", "--serve", "--json", "--seconds", "120", "--redis", server.URL())
	demo.WaitForLog("Dashboard: ")
	url := regexp.MustCompile(`Dashboard: (\S+)`).FindStringSubmatch(demo.Stderr())[1]

	tab := browse(t)
	do(t, tab, chromedp.Navigate(url))
	sees(t, tab, "took over from")
	_, err = chromedp.Call(tab, emulation.SetScrollbarsHidden, emulation.SetScrollbarsHiddenParams{Hidden: true})
	require.NoError(t, err)
	for _, picture := range []struct {
		name, path, colours string
		width               int64
	}{
		{"overview", "/", "light", 1400},
		{"overview-dark", "/", "dark", 1400},
		{"overview-narrow", "/", "light", 375},
		{"overview-narrow-dark", "/", "dark", 375},
		{"flush", "/flush/players", "light", 1400},
		{"job", "/schedules/nightly/report", "light", 1400},
	} {
		colours := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: picture.colours}}}
		if _, err := chromedp.Call(tab, emulation.SetEmulatedMedia, colours); err != nil {
			t.Fatal(err)
		}
		do(t, tab, chromedp.EmulateViewport(picture.width, 600), chromedp.Navigate(url+picture.path))
		png, err := chromedp.Run(tab, chromedp.FullScreenshot(100))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, picture.name+".png"), png, 0o644)
		}
		require.NoError(t, err)
	}
}
