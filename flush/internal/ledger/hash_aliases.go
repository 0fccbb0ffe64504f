package ledger

import "strings"

// SetHashAliases makes the ledger read each hash of mappings that is a key of aliases as its value. The stored hashes
// stay as they are. Call it before any other method.
func (l *Ledger) SetHashAliases(aliases map[string]string) {
	var pairs []string
	for former, current := range aliases {
		pairs = append(pairs, former, current)
	}
	if len(pairs) > 0 {
		l.hashAliases = strings.NewReplacer(pairs...)
	}
}

// resolveHashAliases applies SetHashAliases to the fields of the control hash.
func (l *Ledger) resolveHashAliases(fields map[string]string) {
	if l.hashAliases == nil {
		return
	}
	for name, text := range fields {
		if name == fieldMappings || strings.HasPrefix(name, fieldFound) || strings.HasPrefix(name, fieldProved) {
			fields[name] = l.hashAliases.Replace(text)
		}
	}
}
