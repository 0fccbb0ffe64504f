package ledger

import (
	"context"
)

// The control hash records what workers have learned about the mappings, so that it survives a change of active worker.

// Mappings summarizes the active worker's mappings, so that its successor can detect a config change.
type Mappings struct {
	ConfigHash     string            `json:"config"` // a hash of all mappings
	SettingsHashes map[string]string `json:"tables"` // for each mapping, a hash of the settings that decide its rows

	TakePatterns []string `json:"taken,omitempty"` // the patterns of the keys that are taken
	Polls        bool     `json:"polls,omitempty"` // some mappings have take or a fixed key
}

// Mappings returns the last recorded mappings, or the zero value if there are none.
func (c Control) Mappings() Mappings { return decodeRecord[Mappings](c.fields[fieldMappings]) }

// RecordMappings records the active worker's mappings.
func (l *Ledger) RecordMappings(ctx context.Context, m Mappings) error {
	return l.setControl(ctx, fieldMappings, encodeRecord(m))
}

// HasFoundRow reports whether a mapping has ever found a row to update. hash identifies its current settings.
func (c Control) HasFoundRow(name, hash string) bool { return c.fields[fieldFound+name] == hash }

// RecordFoundRow records that a mapping has found a row to update, with the settings that hash identifies.
func (l *Ledger) RecordFoundRow(ctx context.Context, name, hash string) error {
	return l.setControl(ctx, fieldFound+name, hash)
}

// IsProved reports whether a mapping has been validated by writing rows. hash identifies its current settings.
func (c Control) IsProved(name, hash string) bool { return c.fields[fieldProved+name] == hash }

// RecordProof records that a mapping has written rows successfully, with the settings that hash identifies.
func (l *Ledger) RecordProof(ctx context.Context, name, hash string) error {
	return l.setControl(ctx, fieldProved+name, hash)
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
func (c Control) HasMatched(name, patterns string) bool {
	return c.fields[fieldMatched+name] == patterns
}

// RecordMatch records that these patterns of a mapping have matched items.
func (l *Ledger) RecordMatch(ctx context.Context, name, patterns string) error {
	return l.setControl(ctx, fieldMatched+name, patterns)
}
