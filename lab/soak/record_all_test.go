package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRecorderReadsAll(t *testing.T) {
	const (
		releaseKeys = "lockkeeper:a lockkeeper:b {lockkeeper:a}:lk-line {lockkeeper:b}:lk-line"
		releaseArgs = "lk1:w.1: lk1:w.2~3:"
		acquireKeys = releaseKeys + " {lockkeeper:a}:lk-fence {lockkeeper:b}:lk-fence"
		acquireArgs = "0 lk1:w.1: 500 label lk1:w.2~3: 500 label"
	)
	for _, c := range []struct {
		keys, args string
		reply      any
		want       []string
	}{
		{acquireKeys, acquireArgs, "70", []string{"acquire a w.1: yes 70", "acquire b w.2~3: yes 70"}},
		{acquireKeys, "0 lk1:w.1: 500 label", "70", []string{"acquire a w.1: yes 70", "acquire b w.1: yes 70"}},
		{releaseKeys, "lk1:w.1:", int64(1), []string{"release a w.1: yes 0", "release b w.1: yes 0"}},
		{acquireKeys, acquireArgs, []any{"70", "70", "99"}, []string{"acquire a w.1: yes 70", "acquire b w.2~3: yes 99"}},
		{acquireKeys, acquireArgs, int64(0), []string{"acquire a w.1: nothing 0", "acquire b w.2~3: nothing 0"}},
		{acquireKeys, acquireArgs, int64(-1), []string{"acquire a w.1: dark 0", "acquire b w.2~3: dark 0"}},
		{releaseKeys, releaseArgs, int64(1), []string{"release a w.1: yes 0", "release b w.2~3: yes 0"}},
		{releaseKeys, releaseArgs, []any{int64(0), int64(1)}, []string{"release a w.1: nothing 0", "release b w.2~3: yes 0"}},
	} {
		var got []string
		for i, e := range describe(strings.Fields(c.keys), strings.Fields(c.args)) {
			var answer event
			answer.readOfAll(e.Text, i, c.reply)
			got = append(got, fmt.Sprintf("%s %s %s: %s %d", e.Text, e.Name, e.Owner, answer.Text, answer.Fence))
		}
		assert.SliceEqual(t, got, c.want, c.reply)
	}
}
