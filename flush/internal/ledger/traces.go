package ledger

import "context"

var tracesScript = loadScript("traces")

// Traces are the evidence that Redis keys have matched mappings without take, which don't record their first match.
type Traces struct {
	WasMarked bool           // a key of any mapping has been marked
	Digests   map[string]int // the number of known keys, by mapping
}

// ReadTraces returns the traces of the given mappings.
func (l *Ledger) ReadTraces(ctx context.Context, mappingNames []string) (Traces, error) {
	keys := []string{l.keys.Clock}
	for _, name := range mappingNames {
		keys = append(keys, l.keys.Digests(name))
	}
	reply, err := l.redis.EvalList(ctx, tracesScript, len(keys), keys)
	if err != nil {
		return Traces{}, err
	}

	traces := Traces{WasMarked: parseCount(reply[0]) == 1, Digests: make(map[string]int)}
	for i, count := range reply[1:] {
		traces.Digests[mappingNames[i]] = parseCount(count)
	}
	return traces, nil
}

// WasEverProved is like IsProved, for any settings.
func (c Control) WasEverProved(mappingName string) bool {
	return c.fields[fieldProved+mappingName] != ""
}
