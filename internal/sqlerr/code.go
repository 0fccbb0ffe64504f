package sqlerr

import (
	"reflect"
	"strconv"
)

// Code returns the code of the first database error in err's tree: a PostgreSQL SQLSTATE such as "23505", a MySQL or
// MariaDB error number such as "1062", or a SQLite primary result code such as "19". It returns "" if there is none,
// as for a network error.
func Code(err error) string {
	if code := ownCode(err); code != "" {
		return code
	}

	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return Code(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, wrapped := range err.Unwrap() {
			if code := Code(wrapped); code != "" {
				return code
			}
		}
	}
	return ""
}

// ownCode returns the code of err itself, ignoring the errors that it wraps.
func ownCode(err error) string {
	switch err := err.(type) {
	case interface{ SQLState() string }: // pgx and lib/pq
		return err.SQLState()
	case interface{ Code() int }: // modernc.org/sqlite
		const primaryCodeMask = 0xff // the higher bits hold the extended result code
		return strconv.Itoa(err.Code() & primaryCodeMask)
	}

	// The other drivers have the code only in a field. Their messages can't be trusted: they quote the user's values,
	// and MySQL omits the SQLSTATE before the handshake.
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
			return strconv.FormatInt(code.Int(), 10)
		}
	}
	return ""
}
