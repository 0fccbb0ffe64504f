// Package value checks and converts the values of columns. A value comes from Redis as a
// string of bytes. This package, and not the database, converts it to the column's type, so
// that SQLite, PostgreSQL, MariaDB and MySQL store the same row, or none of them does. A value
// that a database would round, cut or change is rejected with a reason.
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
// [Type.FromDB] converts the values that the databases' drivers return, so that they can be
// compared with those of Convert.
//
// The package has no state, no clock and no I/O, and never panics, whatever the value.
package value
