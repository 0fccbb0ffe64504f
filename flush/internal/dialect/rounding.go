package dialect

import (
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A roundingRule describes how a column silently rounds numbers: to scale decimal places, or to floats inside JSON.
// The zero value means that no rounding applies.
type roundingRule struct {
	precision, scale int
	inJSON           bool // the column holds JSON, and stores the numbers in it as floats
}

func (rule roundingRule) applies() bool { return rule != roundingRule{} }

func (rule roundingRule) isFixedPoint() bool { return rule.precision > 0 }

// findRounding returns the rounding that the type would silently apply to the values of a mapped column.
func (t sqlType) findRounding(c Column) roundingRule {
	switch c.Type.Kind {
	case value.Float64:
		// Floats are inexact anyway, so their rounding only matters when they are added to an exact number.
		if c.Merge.Accumulates() && t.isExactNumber() {
			return t.fixedPoint()
		}
	case value.Text, value.Bytes, value.JSON, value.Decimal:
		return t.findRoundingOfDigits(c.Type)
	}
	return roundingRule{}
}

// findRoundingOfDigits is findRounding for the mapping types that hold a number's exact digits.
func (t sqlType) findRoundingOfDigits(mapped value.Type) roundingRule {
	if t.family == floatJSONFamily {
		return roundingRule{inJSON: true}
	}

	// A decimal has at most the mapping's scale, whereas a string can hold any number of decimal places.
	rule := t.fixedPoint()
	alwaysFits := mapped.Kind == value.Decimal && mapped.Scale <= rule.scale
	if alwaysFits {
		return roundingRule{}
	}
	return rule
}

// fixedPoint returns the precision and scale of a fixed-point type, or the zero value for other types.
func (t sqlType) fixedPoint() roundingRule {
	switch {
	case t.family == integerFamily:
		return roundingRule{precision: int64Digits}
	case t.family == currencyFamily:
		return roundingRule{precision: int64Digits, scale: 2}
	case t.size > 0 && (t.family == floatFamily || t.family == decimalFamily):
		// The type declares its digits, as DECIMAL(10,2) and FLOAT(7,4) do.
		return roundingRule{precision: t.size, scale: t.scale}
	}
	return roundingRule{}
}

// findRounded returns the number in a value that the type would round, or "".
func (rule roundingRule) findRounded(v any) string {
	if !rule.applies() {
		return ""
	}
	text := value.PlainText(v)
	if rule.inJSON {
		return value.RoundedInJSON(text)
	}
	// The value may be a PostgreSQL array such as {1.25,"2.5"}, whose elements are rounded individually.
	isArraySyntax := func(r rune) bool { return strings.ContainsRune(`{,}" `, r) }
	for part := range strings.FieldsFuncSeq(text, isArraySyntax) {
		if value.LosesDigits(part, rule.scale) {
			return part
		}
	}
	return ""
}

// explainRounding returns why the type would round a value, or "".
func (rule roundingRule) explainRounding(v any, typ string) string {
	number := rule.findRounded(v)
	switch {
	case number == "":
		return ""
	case rule.inJSON:
		return fmt.Sprintf("%s has more digits than %s can store: quote the number as a JSON string",
			value.Show(number), typ)
	}
	return fmt.Sprintf("%s has more decimal places than %s can store: %s", value.Show(number), typ, rule.hint())
}

// hint tells the user how to avoid the rounding, or how to accept it.
func (rule roundingRule) hint() string {
	precision := min(rule.precision, value.MaxPrecision)
	return fmt.Sprintf(`increase the column's scale, or map it as "decimal(%d,%d)" with scale: round`,
		precision, rule.scale)
}
