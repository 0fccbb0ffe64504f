package metrics

import (
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// nameAndLabels parses Desc.String, because a Desc has no accessors.
var nameAndLabels = regexp.MustCompile(`fqName: "(\w+)".*variableLabels: (\{[\w,]*\})`)

func TestContract(t *testing.T) {
	process := newProcess(newLocks(t))
	defer process.collector.Close()
	descriptions := make(chan *prometheus.Desc, 1000)
	new(Fleet).Describe(descriptions)
	process.Describe(descriptions)
	close(descriptions)

	var lines []string
	for description := range descriptions {
		match := nameAndLabels.FindStringSubmatch(description.String())
		require.True(t, match != nil, "want a name and labels in", description)
		lines = append(lines, "metric "+match[1]+" "+match[2])
	}

	contract.Check(t, lines)
}
