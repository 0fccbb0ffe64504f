package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const onTerminal, onPipe = true, false

// newTestBar returns a progress bar with a fake clock.
func newTestBar(live bool) (bar *ProgressBar, out *strings.Builder, advance func(time.Duration)) {
	out = &strings.Builder{}
	now := time.Unix(1000, 0)
	bar = &ProgressBar{
		screen: &Screen{Out: out, Live: live, Size: func() (int, int) { return 60, 3 }},
		label:  "resync", unit: "keys", startedAt: now, shownAt: now,
		now: func() time.Time { return now },
	}
	return bar, out, func(d time.Duration) { now = now.Add(d) }
}

func TestProgressBarRedrawsOnTerminal(t *testing.T) {
	bar, out, advance := newTestBar(onTerminal)

	bar.Report(1, 0.1, "")
	assert.Equal(t, out.String(), "", "the bar must not appear immediately")

	advance(time.Second)
	bar.Report(1500, 0.25, "player")
	bar.Report(1501, 0.26, "player") // too soon
	advance(time.Second)
	bar.Report(3000, 0.5, "player")
	bar.End()

	want := "\r\x1b[Kresync  [####............]   25%  1,500 keys  1,500/s  3.0s\n\x1b[J" +
		"\x1b[1A\r\x1b[Kresync  [########........]   50%  3,000 keys  1,500/s  2.0s\n\x1b[J" +
		"\x1b[1A\r\x1b[J"
	assert.Equal(t, out.String(), want)
}

func TestProgressBarPrintsLinesWithoutTerminal(t *testing.T) {
	bar, out, advance := newTestBar(onPipe)

	for i := range 12 {
		advance(time.Second)
		bar.Report(1000*(i+1), float64(i+1)/20, "player")
	}
	bar.End()

	want := "resync   25%  5,000 keys  1,000/s  15s left  player\nresync   50%  10,000 keys  1,000/s  10s left  player\n"
	assert.Equal(t, out.String(), want)

	quiet := &ProgressBar{now: time.Now} // a bar without a screen must not panic
	quiet.Report(1, 1, "")
	quiet.End()
}

func TestProgressBarHandlesOutOfRangeFractions(t *testing.T) {
	bar, out, advance := newTestBar(onPipe)

	for _, share := range []float64{-1, 0, 1, 1.5} {
		advance(lineEvery)
		bar.Report(10, share, "")
	}

	want := "resync  10 keys  2/s\nresync    0%  10 keys  1/s\nresync  100%  10 keys  0/s\nresync  100%  10 keys  0/s\n"
	assert.Equal(t, out.String(), want)
}

func TestScreenTruncatesToTerminalSize(t *testing.T) {
	var out strings.Builder
	s := &Screen{Out: &out, Live: true, Size: func() (int, int) { return 30, 3 }}

	s.Draw([]string{strings.Repeat("ü", 40), "b", "c"})
	s.Draw([]string{"d"})

	want := "\r\x1b[K" + strings.Repeat("ü", 29) + "\n\r\x1b[Kb\n\x1b[J\x1b[2A\r\x1b[Kd\n\x1b[J"
	assert.Equal(t, out.String(), want)
}

func TestThousandsInsertsSeparators(t *testing.T) {
	for n, want := range map[int]string{
		0: "0", 999: "999", 1000: "1,000", 1234567: "1,234,567", -1234: "-1,234", -999: "-999",
	} {
		assert.Equal(t, text.Thousands(n), want, n)
	}
}

func TestDurationIsRoundedForDisplay(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0:                        "0.0s",
		49 * time.Millisecond:    "0.0s",
		800 * time.Millisecond:   "0.8s",
		9940 * time.Millisecond:  "9.9s",
		12600 * time.Millisecond: "13s",
		3*time.Hour + 4*time.Minute + 5*time.Second: "3h4m5s",
		76 * time.Hour: "3d4h",
	} {
		assert.Equal(t, text.Duration(d), want, d)
	}
}

func TestTruncationAccountsForWideCharacters(t *testing.T) {
	for text, want := range map[string]string{"東京東京東京": "東...京", "ábcdefghi": "áb...hi", "abcdefgé": "ab...gé", "ab": "ab"} {
		assert.Equal(t, CutMiddle(text, 7), want, text)
	}
	assert.Equal(t, cutPainted(Red+"東京"+resetColor, 3), Red+"東"+resetColor)
}
