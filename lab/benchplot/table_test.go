package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestColumnParsesMarkdownFigures(t *testing.T) {
	const header = "| System | Client | Rate |\n|---|---|---:|\n"
	tests := []struct {
		name    string
		section string
		want    []figure
		wantErr string
	}{
		{
			name:    "number with a ratio",
			section: header + "| `a` | b | 1,400 (0.49) |",
			want:    []figure{{label: "a, b", text: "1,400", low: 1400, high: 1400}},
		},
		{
			name:    "range",
			section: header + "| a | b | 4.9–5.9 |",
			want:    []figure{{label: "a, b", text: "4.9–5.9", low: 4.9, high: 5.9}},
		},
		{
			name:    "empty cell",
			section: header + "| a | b | |\n| c | d | 2 |",
			want:    []figure{{label: "c, d", text: "2", low: 2, high: 2}},
		},
		{
			name:    "second table",
			section: header + "| a | b | 1 |\n\n" + header + "| c | d | 2 |",
			want:    []figure{{label: "a, b", text: "1", low: 1, high: 1}},
		},
		{name: "no table", wantErr: "no table"},
		{name: "renamed column", section: "| System | Speed |\n|---|---:|\n| a | 1 |", wantErr: `column "Rate"`},
		{name: "left-aligned column", section: "| System | Rate |\n|---|---|\n| a | 1 |", wantErr: "right-aligned"},
		{name: "short row", section: header + "| a | 1 |", wantErr: "has 2 cells"},
		{name: "text", section: header + "| a | b | 14 or more |", wantErr: "not a positive number"},
		{name: "empty column", section: header + "| a | b | |", wantErr: "is empty"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := parseTables("## Locks\n\n" + tt.section)["Locks"].column("Rate")

			if tt.wantErr != "" {
				assert.ErrorContains(t, err, tt.wantErr)
				return
			}
			assert.NoError(t, err)
			assert.SliceEqual(t, got, tt.want)
		})
	}
}
