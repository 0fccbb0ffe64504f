package ledger

import (
	"context"
)

// The control hash records what workers have learned about the mappings, so that it survives a change of
// active worker. A fact about one mapping is stored as the settings hash or the patterns for which it was
// true. Once those are edited, the stored value differs, and the fact has to be established again.

// Mappings summarizes the active worker's mappings, so that its successor can detect a config change.
type Mappings struct {
	ConfigHash     string            `json:"config"` // a hash of all mappings
	SettingsHashes map[string]string `json:"tables"` // for each mapping, a hash of the settings that decide its rows

	TakePatterns []string `json:"taken,omitempty"` // the key patterns of the take mappings
	Polls        bool     `json:"polls,omitempty"` // some mappings have take or a fixed key
}

// Mappings returns the last recorded mappings, or the zero value if there are none.
func (c Control) Mappings() Mappings { return decodeRecord[Mappings](c.fields[fieldMappings]) }

// RecordMappings records the active worker's mappings.
func (l *Ledger) RecordMappings(ctx context.Context, m Mappings) error {
	return l.setControl(ctx, fieldMappings, encodeRecord(m))
}

// HasFoundRow reports whether a mapping has ever found a row to update with these settings.
func (c Control) HasFoundRow(mappingName, settingsHash string) bool {
	return c.fields[fieldFound+mappingName] == settingsHash
}

// RecordFoundRow records that a mapping has found a row to update with these settings.
func (l *Ledger) RecordFoundRow(ctx context.Context, mappingName, settingsHash string) error {
	return l.setControl(ctx, fieldFound+mappingName, settingsHash)
}

// IsProved reports whether a mapping has ever written rows successfully with these settings.
func (c Control) IsProved(mappingName, settingsHash string) bool {
	return c.fields[fieldProved+mappingName] == settingsHash
}

// RecordProof records that a mapping has written rows successfully with these settings.
func (l *Ledger) RecordProof(ctx context.Context, mappingName, settingsHash string) error {
	return l.setControl(ctx, fieldProved+mappingName, settingsHash)
}

// HasTaken reports whether the job may have staged batches, or entries that are parked in the database.
func (c Control) HasTaken() bool { return c.fields[fieldTakes] != "" }

// RecordTaking records whether the job may have staged batches, or entries that are parked in the database.
func (l *Ledger) RecordTaking(ctx context.Context, hasTaken bool) error {
	if hasTaken {
		return l.setControl(ctx, fieldTakes, "1")
	}
	return l.setControl(ctx, fieldTakes, "")
}

// HasMatched reports whether these patterns of a mapping have matched items before, even if none was taken.
func (c Control) HasMatched(mappingName, patterns string) bool {
	return c.fields[fieldMatched+mappingName] == patterns
}

// RecordMatch records that these patterns of a mapping have matched items.
func (l *Ledger) RecordMatch(ctx context.Context, mappingName, patterns string) error {
	return l.setControl(ctx, fieldMatched+mappingName, patterns)
}
