package value

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Text, int64 and bool allocate nothing but the interface value.
func BenchmarkConvert(b *testing.B) {
	for _, bench := range []struct{ typ, value string }{
		{"text", "Grace Hopper of the fourth floor"},
		{"int64", "1234567890123"},
		{"bool", "true"},
		{"decimal(12,2)", "1234.56"},
		{"float64", "0.15"},
		{"timestamp", "2006-01-02T15:04:05.999999Z"},
		{"timestamp(ms)", "1700000000123"},
		{"uuid", "0123abcd-89ef-4567-8901-abcdef012345"},
		{"json", `{"name":"Grace","tags":["a","b"],"n":1.5}`},
	} {
		typ := parse(b, bench.typ)
		b.Run(bench.typ, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := typ.Convert(bench.value, Rules{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestConvertAllocatesAtMostOnce(t *testing.T) {
	for _, tt := range []struct {
		typ, value string
		maxAllocs  float64
	}{
		{typ: "text", value: "Grace Hopper", maxAllocs: 1},
		{typ: "int64", value: "1234567890123", maxAllocs: 1},
		{typ: "uint64", value: "1234567890123", maxAllocs: 1},
		{typ: "bool", value: "TRUE", maxAllocs: 0},
		{typ: "decimal(12,2)", value: "1234.56", maxAllocs: 1},
		{typ: "date", value: "2006-01-02", maxAllocs: 1},
		{typ: "uuid", value: "0123abcd-89ef-4567-8901-abcdef012345", maxAllocs: 1},
	} {
		t.Run(tt.typ, func(t *testing.T) {
			typ := parse(t, tt.typ)
			got := testing.AllocsPerRun(100, func() {
				if _, err := typ.Convert(tt.value, Rules{}); err != nil {
					t.Fatal(err)
				}
			})
			assert.LessOrEqual(t, got, tt.maxAllocs)
		})
	}
}
