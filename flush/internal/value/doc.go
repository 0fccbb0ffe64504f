// Package value checks and converts the values of columns. A value comes from Redis as a
// string of bytes. This package, and not the database, converts it to the column's type, so
// that SQLite, PostgreSQL, MariaDB and MySQL store the same row, or none of them does. A value
// that a database would round, cut or change is rejected with a reason.
//
//	t, err := value.Parse("decimal(12,2)")
//	v, err := t.Convert("12.5", value.Rules{})   // "12.50"
//	_, err = t.Convert("12.345", value.Rules{})  // "12.345" has more than 2 digits after the point
//
// Only a float64 passes through a float. A missing value never gets here, and becomes NULL. The
// empty string and the text null are values like any other.
//
// [Type.FromDB] converts the values that the databases' drivers return, so that they can be
// compared with those of Convert.
//
// The package has no state, no clock and no I/O, and never panics, whatever the value.
package value
