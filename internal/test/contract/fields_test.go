package contract

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLinesFollowTheJSONEncoding(t *testing.T) {
	type embedded struct {
		Promoted time.Time `json:"at,omitzero"`
		Shadowed string    `json:"id"`
	}
	type record struct {
		Number uint32 `json:"id"`
		*embedded
		Ignored  string `json:"-"`
		Untagged []map[string]*time.Duration
	}

	lines := JSON[record]("R")

	assert.SliceEqual(t, slices.Sorted(slices.Values(lines)), []string{
		"json R object",
		"json R.Untagged array",
		"json R.Untagged[] map",
		"json R.Untagged[].* nanoseconds",
		"json R.at time,omitzero",
		"json R.id integer",
	})
}

func TestTextMarshalerIsListedAsString(t *testing.T) {
	type record struct {
		Optional netip.Addr `json:"optional,omitzero"`
		Present  netip.Addr `json:"present"`
	}

	lines := JSON[record]("R")

	assert.SliceEqual(t, slices.Sorted(slices.Values(lines)), []string{
		"json R object",
		"json R.optional string,omitempty",
		"json R.present string",
	})
}
