package config

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
)

func (r *reader) mappings(f *File, e entry) {
	tables := make(map[string]int)
	for _, n := range r.list(e, "keys") {
		f.Mappings = append(f.Mappings, r.mapping(n, tables))
	}
}

// mapping reads one mapping. tables has the tables of those before, with their lines.
func (r *reader) mapping(n *node, tables map[string]int) (m flush.Mapping) {
	known := []string{"keys", "source", "table", "create", "missing", "limit", "scan", "key", "columns"}
	o := r.object(n, "a mapping", known...)
	r.keys = append(r.keys, o["keys"].value)
	p := &placed{node: n, entries: o, details: make(map[string]map[string]entry)}
	for _, name := range known { // in this order, since what is known of a column is that of the last with its name
		e, given := o[name]
		if !given {
			continue
		}
		switch name {
		case "keys":
			m.Keys, _ = r.text(e)
		case "source":
			text, _ := r.text(e)
			m.Source = flush.Source(text)
		case "table":
			m.Table, _ = r.text(e)
		case "create":
			m.Create = r.boolean(e)
		case "missing":
			text, _ := r.text(e)
			m.Missing = flush.Missing(text)
		case "limit":
			m.Limit = r.integer(e, 1, flush.MaxLimit)
		case "scan":
			r.scan(e, &m)
		case "key":
			m.Key = r.columns(e, p, "type", "field")
		case "columns":
			m.Columns = r.columns(e, p, "type", "field", "required", "default", "nulls", "empty", "scale", "invalid")
		}
	}
	if formOf(n) != isObject {
		return m
	}
	r.need(n, o, "a mapping without %q", "keys", "table", "key", "columns")
	r.checkMapping(p, &m)
	if line, taken := tables[strings.ToLower(m.Table)]; taken && m.Table != "" {
		r.fail(o["table"].value, "the table %s is already that of the mapping in line %d; each needs its own", m.Table, line)
	}
	tables[strings.ToLower(m.Table)], _ = position(n)
	return m
}

// scan reads how often keys are compared, and how many rows that may delete.
func (r *reader) scan(e entry, m *flush.Mapping) {
	o := r.object(e.value, "scan", "every", "deletes")
	for name, e := range o {
		switch name {
		case "every":
			m.Scan = r.duration(e, flush.MinScan)
		case "deletes":
			m.ScanDeletes = r.share(e, 0)
		}
	}
	if formOf(e.value) != isObject {
		return
	}
	if _, ok := o["every"]; !ok {
		r.fail(e.value, "scan without \"every\": how often, such as 1m")
		m.ScanDeletes = 0 // its check would say the same
	}
}
