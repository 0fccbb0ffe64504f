package binarytest

import (
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var metricsURL = regexp.MustCompile(`http://127\.0\.0\.1:[0-9]+`)

// Get requests a path from the address of the process's metrics. The process needs --metrics and --log-level debug.
func (p *Process) Get(path string) (code int, body string) {
	p.T.Helper()
	p.WaitForLog("serves metrics")
	resp, err := http.Get(metricsURL.FindString(p.Stderr()) + path)
	require.NoError(p.T, err)

	defer func() { _ = resp.Body.Close() }() // it was only read

	text, err := io.ReadAll(resp.Body)
	require.NoError(p.T, err)

	return resp.StatusCode, string(text)
}

// WaitForMetrics waits until each of the lines has appeared in /metrics.
func (p *Process) WaitForMetrics(lines ...string) {
	p.T.Helper()
	for _, line := range lines {
		redistest.WaitFor(p.T, "the metrics include "+line, func() bool {
			_, body := p.Get("/metrics")
			return strings.Contains("\n"+body, "\n"+line+"\n")
		})
	}
}
