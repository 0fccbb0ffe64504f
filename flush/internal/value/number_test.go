package value

import (
	"fmt"
	"math"
	"math/big"
	"math/rand"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestDecimalRoundsOnlyIfAllowed(t *testing.T) {
	const rejected = ""
	for _, tt := range []struct{ typ, in, exact, rounded string }{
		{typ: "decimal(12,2)", in: "12.5", exact: "12.50", rounded: "12.50"},
		{typ: "decimal(12,2)", in: "12", exact: "12.00", rounded: "12.00"},
		{typ: "decimal(12,2)", in: "0012.50", exact: "12.50", rounded: "12.50"},
		{typ: "decimal(12,2)", in: "-12.500", exact: "-12.50", rounded: "-12.50"},
		{typ: "decimal(12,2)", in: "12.50", exact: "12.50", rounded: "12.50"},
		{typ: "decimal(12,2)", in: "0", exact: "0.00", rounded: "0.00"},
		{typ: "decimal(12,2)", in: "-0", exact: "0.00", rounded: "0.00"},
		{typ: "decimal(12,2)", in: "-0.00", exact: "0.00", rounded: "0.00"},
		{typ: "decimal(12,2)", in: "-0.001", exact: rejected, rounded: "0.00"},
		{typ: "decimal(12,2)", in: "-0.005", exact: rejected, rounded: "-0.01"},
		{typ: "decimal(12,2)", in: "0.005", exact: rejected, rounded: "0.01"},
		{typ: "decimal(12,2)", in: "0.0049999", exact: rejected, rounded: "0.00"},
		{typ: "decimal(12,2)", in: "0.0005", exact: rejected, rounded: "0.00"},
		{typ: "decimal(12,2)", in: "0.0009", exact: rejected, rounded: "0.00"},
		{typ: "decimal(12,2)", in: "0.994", exact: rejected, rounded: "0.99"},
		{typ: "decimal(12,2)", in: "0.995", exact: rejected, rounded: "1.00"},
		{typ: "decimal(12,2)", in: "9.995", exact: rejected, rounded: "10.00"},
		{typ: "decimal(12,2)", in: "1.095", exact: rejected, rounded: "1.10"},
		{typ: "decimal(12,2)", in: "0.095", exact: rejected, rounded: "0.10"},
		{typ: "decimal(12,2)", in: "9999999999.99", exact: "9999999999.99", rounded: "9999999999.99"},
		{typ: "decimal(12,2)", in: "9999999999.994", exact: rejected, rounded: "9999999999.99"},
		{typ: "decimal(12,2)", in: "9999999999.995", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "10000000000", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "1e3", exact: "1000.00", rounded: "1000.00"},
		{typ: "decimal(12,2)", in: "1E+3", exact: "1000.00", rounded: "1000.00"},
		{typ: "decimal(12,2)", in: "1.5E-1", exact: "0.15", rounded: "0.15"},
		{typ: "decimal(12,2)", in: "1.5E-2", exact: rejected, rounded: "0.02"},
		{typ: "decimal(12,2)", in: "150e-4", exact: rejected, rounded: "0.02"},
		{typ: "decimal(12,2)", in: "1500e-2", exact: "15.00", rounded: "15.00"},
		{typ: "decimal(12,2)", in: "0e1000", exact: "0.00", rounded: "0.00"},
		{typ: "decimal(12,2)", in: "0e0000000001000", exact: "0.00", rounded: "0.00"},
		{typ: "decimal(12,2)", in: "1e-1000", exact: rejected, rounded: "0.00"},
		{typ: "decimal(12,2)", in: "1e1000", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "0e1001", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "1e18446744073709551617", exact: rejected, rounded: rejected}, // 2^64+1
		{typ: "decimal(12,2)", in: "0e-1001", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "1" + strings.Repeat("0", 990) + "e-990", exact: "1.00", rounded: "1.00"},
		{typ: "decimal(12,2)", in: "0." + strings.Repeat("0", 990) + "1e991", exact: "1.00", rounded: "1.00"},
		{typ: "decimal(12,2)", in: strings.Repeat("0", 999) + "1", exact: "1.00", rounded: "1.00"},
		{typ: "decimal(12,2)", in: strings.Repeat("0", 1000) + "1", exact: rejected, rounded: rejected},
		{typ: "decimal(3,0)", in: "12", exact: "12", rounded: "12"},
		{typ: "decimal(3,0)", in: "12.0", exact: "12", rounded: "12"},
		{typ: "decimal(3,0)", in: "120", exact: "120", rounded: "120"},
		{typ: "decimal(3,0)", in: "0.5", exact: rejected, rounded: "1"},
		{typ: "decimal(3,0)", in: "0.4", exact: rejected, rounded: "0"},
		{typ: "decimal(3,0)", in: "-0.4", exact: rejected, rounded: "0"},
		{typ: "decimal(3,0)", in: "999.4", exact: rejected, rounded: "999"},
		{typ: "decimal(3,0)", in: "999.5", exact: rejected, rounded: rejected},
		{typ: "decimal(3,0)", in: "9.5", exact: rejected, rounded: "10"},
		{typ: "decimal(2,2)", in: "0.99", exact: "0.99", rounded: "0.99"},
		{typ: "decimal(2,2)", in: "0.995", exact: rejected, rounded: rejected},
		{
			typ: "decimal(38,30)", in: "-12345678.123456789012345678901234567890",
			exact: "-12345678.123456789012345678901234567890", rounded: "-12345678.123456789012345678901234567890",
		},
		{
			typ: "decimal(38,0)", in: strings.Repeat("9", 38), exact: strings.Repeat("9", 38),
			rounded: strings.Repeat("9", 38),
		},
		{
			typ: "decimal(30,30)", in: "-0.000000000000000000000000000001",
			exact: "-0.000000000000000000000000000001", rounded: "-0.000000000000000000000000000001",
		},
		{typ: "decimal(12,2)", in: "+5", exact: "5.00", rounded: "5.00"},
		{typ: "decimal(12,2)", in: ".5", exact: "0.50", rounded: "0.50"},
		{typ: "decimal(12,2)", in: "5.", exact: "5.00", rounded: "5.00"},
		{typ: "decimal(12,2)", in: "1.2.3", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "1e1.5", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "1e1e1", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "1.-5", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "e5", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "1 000", exact: rejected, rounded: rejected},
		{typ: "decimal(12,2)", in: "$5", exact: rejected, rounded: rejected},
	} {
		t.Run(tt.typ+" "+Show(tt.in), func(t *testing.T) {
			for round, want := range map[bool]string{false: tt.exact, true: tt.rounded} {
				got, err := parse(t, tt.typ).Convert(tt.in, Rules{Round: round})
				if want == rejected {
					assert.Error(t, err, Rules{Round: round})
				} else {
					assertValue(t, got, want, Rules{Round: round}, err)
				}
			}
		})
	}
}

func TestDecimalAgreesWithMathBig(t *testing.T) {
	rnd := rand.New(rand.NewSource(1))
	digits := func(n int) string {
		b := make([]byte, n)
		for i := range b {
			b[i] = "00123456789999"[rnd.Intn(14)]
		}
		return string(b)
	}

	unchanged, rounded := 0, 0
	for range 60_000 {
		p := 1 + rnd.Intn(MaxPrecision)
		typ := Type{Kind: Decimal, Precision: p, Scale: rnd.Intn(min(p, MaxScale) + 1)}
		s := []string{"", "-"}[rnd.Intn(2)] + digits(1+rnd.Intn(12))
		if rnd.Intn(3) > 0 {
			s += "." + digits(1+rnd.Intn(12))
		}
		if rnd.Intn(3) == 0 {
			s += fmt.Sprintf("e%d", rnd.Intn(31)-15)
		}
		value, ok := new(big.Rat).SetString(s)
		require.True(t, ok, "math/big must accept the input", s)

		// FloatString rounds half away from zero.
		want := value.FloatString(typ.Scale)
		nearest, _ := new(big.Rat).SetString(want)
		if nearest.Sign() == 0 {
			want = strings.TrimPrefix(want, "-")
		}
		whole, _, _ := strings.Cut(strings.TrimPrefix(want, "-"), ".")
		fits := len(strings.TrimLeft(whole, "0")) <= typ.Precision-typ.Scale
		exact := nearest.Cmp(value) == 0
		size, _ := value.Float64()
		lost, _ := new(big.Rat).Sub(value, nearest).Float64()
		noise := !LosesDigits(s, typ.Scale) && math.Abs(lost) <= 1e-11*max(1, math.Abs(size))

		for _, round := range []bool{false, true} {
			got, err := typ.Convert(s, Rules{Round: round})
			switch expect := fits && (exact || round || noise); {
			case expect != (err == nil):
				t.Fatalf("%v of %q, round=%t: got error %v, want success: %t", typ, s, round, err, expect)
			case expect && got != want:
				t.Fatalf("%v of %q, round=%t: got %v, want %q", typ, s, round, got, want)
			case expect && exact:
				unchanged++
			case expect:
				rounded++
			}
		}
	}

	assert.GreaterOrEqual(t, unchanged, 10_000, "the generator must produce enough exact values")
	assert.GreaterOrEqual(t, rounded, 10_000, "the generator must produce enough rounded values")
}

func TestFloat64AcceptsOnlyFiniteDecimals(t *testing.T) {
	for s, want := range map[string]float64{
		"0": 0, "-0": 0, "-0.0e5": 0, "1": 1, "007": 7, "0.1": 0.1, "-1.5e3": -1500, "1E+2": 100,
		"+1": 1, ".5": 0.5, "5.": 5, "1e-2": 0.01, "1.7976931348623157e308": math.MaxFloat64,
		"5e-324": math.SmallestNonzeroFloat64, "3e-324": math.SmallestNonzeroFloat64, "0e1000": 0,
		"0.1000000000000000055511151231257827": 0.1,
	} {
		t.Run(s, func(t *testing.T) {
			got, err := Type{Kind: Float64}.Convert(s, Rules{})
			require.NoError(t, err)
			require.Equal(t, got, any(want))
			assert.Equal(t, math.Signbit(got.(float64)), math.Signbit(want), "sign bit")
		})
	}

	for _, s := range []string{
		"", "1e309", "-1e309", "2e-324", "1e-1000", "Inf", "nan", "0x1p4", "1_0", ".", "+", "1e", "1f", "1e5000",
	} {
		got, err := (Type{Kind: Float64}).Convert(s, Rules{Round: true})
		assert.Error(t, err, s, got)
	}
}

func TestLosesDigitsIgnoresFloatNoise(t *testing.T) {
	for text, loses := range map[string]bool{
		"19.990000000000002": false, "-19.979999999999997": false, "99.9999999999986": false,
		"0.010000000000005116": false, "5.551115123125783e-17": false, "1234567890.1200001": false,
		"1000.09999999999999998": false, "0.009999999999999998": false, "19.991": true,
		"19.9900001": true, "1e-14": true, "1e-18": true, "0.3333333333333333": true, "19.995000000000001": true,
		"1234567890123.451": true, "123456789.120001": true, "1.000000000000000001": true,
		"1234567890123456789.120000001": true,
	} {
		assert.Equal(t, LosesDigits(text, 2), loses, text)
	}
}
