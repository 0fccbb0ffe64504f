package value

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// On x86-64, INCRBYFLOAT by 1000.1, -1000 and -0.1 leaves -0.00000000000000002.
func TestDecimalRoundsFloatNoiseNearZero(t *testing.T) {
	balance := Type{Kind: Decimal, Precision: 12, Scale: 4}
	for name, tt := range map[string]struct{ text, want string }{
		"negative":               {text: "-0.00000000000000002", want: "0.0000"},
		"positive":               {text: "0.00000000000002274", want: "0.0000"},
		"trailing zero removed":  {text: "0.0000000000000004", want: "0.0000"},
		"reprinted as a float64": {text: "-2e-17", want: "0.0000"},
		"small remainder":        {text: "0.00009999999999998", want: "0.0001"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := balance.Convert(tt.text, Rules{})

			assert.NoError(t, err)
			assert.Equal(t, got, any(tt.want))
			assert.False(t, LosesDigits(tt.text, balance.Scale))
		})
	}
}
