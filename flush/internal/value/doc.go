// Package value validates Redis strings and converts them to column types. Converting in Go ensures that SQLite,
// PostgreSQL, MariaDB and MySQL either all store the same row or all reject it. A value that a database would round,
// truncate or otherwise alter is rejected with a reason.
//
//	t, err := value.Parse("decimal(12,2)")
//	v, err := t.Convert("12.5", value.Rules{})   // "12.50"
//	_, err = t.Convert("12.345", value.Rules{})  // "12.345" has more than 2 digits after the point
//
// A [Type] is a column type as written in the config file, and its [Kind] is that type without parameters. [Rules] hold
// the column settings that relax a conversion. A [Merge] says how a new value combines with the stored one.
//
// Only the type float64 is parsed with floating-point arithmetic, so other numbers keep all their digits. The caller
// handles missing values. To this package, "" and "null" are ordinary strings.
//
// [Type.FromDB] normalizes the values that SQL drivers return, for comparison with the results of Convert.
//
// The package is stateless, uses no clock or I/O, and doesn't panic on any value.
package value
