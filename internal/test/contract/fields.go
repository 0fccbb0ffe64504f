package contract

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// JSON returns a line for each field of a type that --json or the HTTP API uses. The label replaces the type's name,
// so that the type can be renamed.
func JSON[T any](label string) []string {
	return describe("json "+label, reflect.TypeFor[T](), "")
}

// Stored is like [JSON], for a record that other releases read or hash.
func Stored[T any](label string) []string {
	return describe("stored "+label, reflect.TypeFor[T](), "")
}

// describe returns the lines for a value and everything in it. options is the end of its JSON tag, such as ",omitempty".
func describe(path string, t reflect.Type, options string) []string {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	kind := kindOf(t)
	if kind == "string" && t.Kind() == reflect.Struct {
		// omitempty has no effect on a struct, which needs omitzero to be omitted like an empty string.
		options = strings.NewReplacer(",omitempty", "", ",omitzero", ",omitempty").Replace(options)
	}

	lines := []string{path + " " + kind + options}
	switch kind {
	case "object":
		for name, field := range fieldsOf(t) {
			lines = append(lines, describe(path+"."+name, field.typ, field.options)...)
		}
	case "array":
		lines = append(lines, describe(path+"[]", t.Elem(), "")...)
	case "map":
		lines = append(lines, describe(path+".*", t.Elem(), "")...)
	}

	return lines
}

// kindOf names a type's JSON encoding.
func kindOf(t reflect.Type) string {
	switch reflect.New(t).Interface().(type) {
	case *time.Time:
		return "time"
	case *time.Duration:
		return "nanoseconds"
	case *[]byte:
		return "base64"
	case json.Marshaler:
		panic(fmt.Sprintf("contract: %s encodes itself: add it to kindOf, and pin an example with Text", t))
	case encoding.TextMarshaler: // its own tests must pin the text
		return "string"
	}

	switch zero := reflect.Zero(t); {
	case zero.CanInt(), zero.CanUint():
		return "integer"
	case zero.CanFloat():
		return "number"
	case t.Kind() == reflect.Struct:
		return "object"
	case t.Kind() == reflect.Slice:
		return "array"
	default:
		return t.Kind().String()
	}
}

type field struct {
	typ     reflect.Type
	options string
}

// fieldsOf returns a struct's fields by their JSON names. They include those of embedded structs, unless the struct has
// a field with the same name: https://pkg.go.dev/encoding/json#Marshal
func fieldsOf(t reflect.Type) map[string]field {
	fields := make(map[string]field)
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		name, _, _ := strings.Cut(tag, ",")
		typ := f.Type
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}

		switch {
		case f.Anonymous && name == "" && typ.Kind() == reflect.Struct:
			for name, promoted := range fieldsOf(typ) {
				fields[name] = cmp.Or(fields[name], promoted)
			}
		case f.IsExported() && tag != "-":
			fields[cmp.Or(name, f.Name)] = field{typ: typ, options: strings.TrimPrefix(tag, name)}
		}
	}

	return fields
}
