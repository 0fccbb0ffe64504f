package sqlerr

import (
	"errors"
	"reflect"
	"strconv"
)

// Code returns the code of the database error in err's tree: a PostgreSQL SQLSTATE such as "23505", a MySQL or MariaDB
// error number such as "1062", or a SQLite primary result code such as "19". It returns "" if there is none, as for a
// network error.
func Code(err error) string {
	var postgres interface{ SQLState() string } // pgx and lib/pq
	if errors.As(err, &postgres) {
		return postgres.SQLState()
	}
	if code := findByType(err); code != "" {
		return code
	}

	// This comes last, because an application's error that wraps the driver's can have such a method too.
	var sqlite interface{ Code() int }
	if errors.As(err, &sqlite) {
		return primaryCode(int64(sqlite.Code()))
	}
	return ""
}

// findByType returns the code of the first error in err's tree that has the type of a known driver.
func findByType(err error) string {
	if code := ownCode(err); code != "" {
		return code
	}

	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return findByType(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, wrapped := range err.Unwrap() {
			if code := findByType(wrapped); code != "" {
				return code
			}
		}
	}
	return ""
}

// ownCode returns the code of err itself, ignoring the errors that it wraps. It doesn't parse the message, which quotes
// the user's values, and in which MySQL omits the SQLSTATE before the handshake.
func ownCode(err error) string {
	fields := reflect.Indirect(reflect.ValueOf(err))
	if fields.Kind() != reflect.Struct {
		return ""
	}
	switch fields.Type().String() {
	case "mysql.MySQLError": // go-sql-driver/mysql
		if number := fields.FieldByName("Number"); number.CanUint() {
			return strconv.FormatUint(number.Uint(), 10)
		}
	case "sqlite3.Error": // mattn/go-sqlite3
		if code := fields.FieldByName("Code"); code.CanInt() {
			return primaryCode(code.Int())
		}
	case "sqlite.Error": // modernc.org/sqlite
		if coded, ok := err.(interface{ Code() int }); ok {
			return primaryCode(int64(coded.Code()))
		}
	}
	return ""
}

// primaryCode formats a SQLite result code without the higher bits, which hold the extended code.
func primaryCode(code int64) string { return strconv.FormatInt(code&0xff, 10) }
