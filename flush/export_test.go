package flush

import "context"

// FindingsOf returns the findings about the settings of mapping i.
func FindingsOf(mappings []Mapping, i int) []string {
	return sentencesOf(mappings[i].findings(compileMappings(mappings)[i], make(columnWriters), true))
}

// WarnOfServers lets a test wait for the checks that a worker runs in the background.
func (e *Engine) WarnOfServers(ctx context.Context) { e.warnOfServers(ctx) }
