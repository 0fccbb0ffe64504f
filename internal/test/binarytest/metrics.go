package binarytest

import (
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

var metricsURL = regexp.MustCompile(`http://127\.0\.0\.1:[0-9]+`)

// Get requests a path from the address of the process's metrics. The process needs --metrics and --log-level debug.
func (p *Process) Get(path string) (code int, body string) {
	p.T.Helper()
	p.WaitForLog("serves metrics")
	answer, err := http.Get(metricsURL.FindString(p.Stderr()) + path)
	if err != nil {
		p.T.Fatal(err)
	}

	defer func() { _ = answer.Body.Close() }() // it was only read

	text, err := io.ReadAll(answer.Body)
	if err != nil {
		p.T.Fatal(err)
	}

	return answer.StatusCode, string(text)
}

// WaitForMetrics waits until the process has these metrics, each as a line.
func (p *Process) WaitForMetrics(lines ...string) {
	p.T.Helper()
	for _, line := range lines {
		redistest.WaitFor(p.T, "there is the metric "+line, func() bool {
			_, body := p.Get("/metrics")
			return strings.Contains("\n"+body, "\n"+line+"\n")
		})
	}
}
