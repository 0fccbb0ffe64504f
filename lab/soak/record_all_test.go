package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRecorderSplitsMultiLockRequests(t *testing.T) {
	const (
		releaseKeys = "lockkeeper:a lockkeeper:b {lockkeeper:a}:lk-line {lockkeeper:b}:lk-line"
		releaseArgs = "lk1:w.1: lk1:w.2~3:"
		acquireKeys = releaseKeys + " {lockkeeper:a}:lk-fence {lockkeeper:b}:lk-fence"
		acquireArgs = "0 lk1:w.1: 500 label lk1:w.2~3: 500 label"
	)
	for _, tt := range []struct {
		name       string
		keys, args string
		reply      any
		want       []string
	}{
		{
			name:  "acquire with one token",
			keys:  acquireKeys,
			args:  acquireArgs,
			reply: "70",
			want:  []string{"acquire a w.1: yes 70", "acquire b w.2~3: yes 70"},
		},
		{
			name:  "acquire with one owner",
			keys:  acquireKeys,
			args:  "0 lk1:w.1: 500 label",
			reply: "70",
			want:  []string{"acquire a w.1: yes 70", "acquire b w.1: yes 70"},
		},
		{
			name:  "release with one owner",
			keys:  releaseKeys,
			args:  "lk1:w.1:",
			reply: int64(1),
			want:  []string{"release a w.1: yes 0", "release b w.1: yes 0"},
		},
		{
			name:  "acquire with a token per lock",
			keys:  acquireKeys,
			args:  acquireArgs,
			reply: []any{"70", "70", "99"},
			want:  []string{"acquire a w.1: yes 70", "acquire b w.2~3: yes 99"},
		},
		{
			name:  "acquire has no effect",
			keys:  acquireKeys,
			args:  acquireArgs,
			reply: int64(0),
			want:  []string{"acquire a w.1: nothing 0", "acquire b w.2~3: nothing 0"},
		},
		{
			name:  "acquire has an unknown outcome",
			keys:  acquireKeys,
			args:  acquireArgs,
			reply: int64(-1),
			want:  []string{"acquire a w.1: dark 0", "acquire b w.2~3: dark 0"},
		},
		{
			name:  "release of all locks",
			keys:  releaseKeys,
			args:  releaseArgs,
			reply: int64(1),
			want:  []string{"release a w.1: yes 0", "release b w.2~3: yes 0"},
		},
		{
			name:  "partial release",
			keys:  releaseKeys,
			args:  releaseArgs,
			reply: []any{int64(0), int64(1)},
			want:  []string{"release a w.1: nothing 0", "release b w.2~3: yes 0"},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var got []string
			for i, e := range describe(strings.Fields(tt.keys), strings.Fields(tt.args)) {
				var answer event
				answer.readOfAll(e.Text, i, tt.reply)
				got = append(got, fmt.Sprintf("%s %s %s: %s %d", e.Text, e.Name, e.Owner, answer.Text, answer.Fence))
			}

			assert.SliceEqual(t, got, tt.want)
		})
	}
}
