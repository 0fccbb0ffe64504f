package store

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// An option is a NAME=VALUE of a URL.
type option struct{ name, value string }

// key returns the name without the differences between ssl-mode, ssl_mode and sslMode.
func (o option) key() string {
	return strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(o.name))
}

// isTrue reads the value as a boolean.
func (o option) isTrue() (bool, error) {
	switch strings.ToLower(o.value) {
	case "true", "1", "on", "yes":
		return true, nil
	case "false", "0", "off", "no":
		return false, nil
	}

	return false, o.refuse("must be one of true, false")
}

// checkUTF8 refuses a character set other than UTF-8. On MySQL, the connections always have its complete form.
func (o option) checkUTF8() error {
	for name := range strings.SplitSeq(strings.ToLower(o.value), ",") {
		if !slices.Contains([]string{"utf8", "utf-8", "utf8mb3", "utf8mb4", "unicode", "auto"}, name) {
			return o.refuse("must be UTF-8, which flush jobs use for all text: remove it")
		}
	}

	return nil
}

// isForApplication reports whether the option only tunes the pool or the driver of the application whose URL this is.
// Lockkeeper has its own, so it leaves such an option aside. None of them is about security or about the data.
func (o option) isForApplication() bool {
	return slices.Contains([]string{
		"connectionlimit", "pooltimeout", "maxconnectionlifetime", "maxidleconnectionlifetime", "statementcachesize", // Prisma
		"pool", "checkouttimeout", "reapingfrequency", "reconnect", "preparedstatements", "advisorylocks", // Rails
		"poolsize", "connmaxage", "connhealthchecks", "preparedstatementcachesize", "serverversion", // Ecto, Django, asyncpg, Doctrine
		"preparethreshold", "autoreconnect", "useunicode", "rewritebatchedinserts", "rewritebatchedstatements", // JDBC
		"poolmaxconns", "poolminconns", "poolmaxconnlifetime", "poolmaxconnidletime", "poolhealthcheckperiod", // pgxpool
		"parsetime", "interpolateparams", "multistatements", "uselibpqcompat", // the drivers of Go and Node.js
	}, o.key())
}

// An optionError says why an option is refused. It never has the value.
type optionError struct{ name, why string }

func (e *optionError) Error() string { return fmt.Sprintf("the option %q %s", e.name, e.why) }

func (o option) refuse(why string) error { return &optionError{o.name, why} }

func (o option) refuseUnknown() error {
	return o.refuse("is unknown or unsupported: see docs/reference/databases.md#connect")
}

// options are those of a URL, in their order.
type options []option

// get returns the value of an option, or "".
func (list options) get(name string) string {
	for _, o := range list {
		if o.name == name {
			return o.value
		}
	}

	return ""
}

func (list options) without(names ...string) options {
	return slices.DeleteFunc(slices.Clone(list), func(o option) bool { return slices.Contains(names, o.name) })
}

// with returns the list with other values for some options.
func (list options) with(changes ...option) options {
	for _, o := range changes {
		list = append(list.without(o.name), o)
	}

	return list
}

// checkRepeats refuses an option with two values, one of which would be ignored.
func (list options) checkRepeats() error {
	values := make(map[string]string)
	for _, o := range list {
		if first, isRepeated := values[o.key()]; isRepeated && first != o.value {
			return o.refuse("is set twice with different values")
		}

		values[o.key()] = o.value
	}

	return nil
}

// mayBeInPassword reports whether the name of an option may be a piece of a password with a ? or an & in it.
func (list options) mayBeInPassword(name string) bool {
	at := slices.IndexFunc(list, func(o option) bool { return o.name == name })
	password := slices.IndexFunc(list, func(o option) bool { return strings.HasSuffix(o.name, "password") })
	followsPassword := password >= 0 && at > password && list[at].value == ""
	return followsPassword || slices.ContainsFunc(list[max(at, 0):], func(o option) bool { return o.name != "user" && strings.Contains(o.name+o.value, "@") })
}

// query returns the options as the end of a URL, sorted by name.
func (list options) query() string {
	escape := func(text string) string { // libpq does not read + as a space
		return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(text))
	}
	var text strings.Builder
	separator := "?"
	for _, o := range slices.SortedStableFunc(slices.Values(list), func(a, b option) int { return cmp.Compare(a.name, b.name) }) {
		text.WriteString(separator + escape(o.name) + "=" + escape(o.value))
		separator = "&"
	}

	return text.String()
}
