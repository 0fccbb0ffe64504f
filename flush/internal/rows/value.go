package rows

// A Value holds the data that was read from one Redis key. The zero Value means that the key does not exist.
type Value struct {
	Type string // the reply of TYPE; if it isn't the type that the mapping expects, the other fields are empty

	// Texts depends on the type:
	//   - hash: the values of Mapper.Fields, or all names and values with Mapper.ReadsAllFields
	//   - string: its value
	//   - set or list: its elements
	//   - sorted set: alternating members and scores
	//   - stream, during a scan: its last ID and its length
	Texts   []string
	Missing []bool // for a hash, whether each field in Texts is missing; nil if none is
	Count   int    // the number of elements, which is set even if there were too many to read

	OtherFields []string // if a hash lacks a mapped field, its unmapped fields as alternating names and values
	Tail        *Tail    // for a stream, the entries that were read
}

// Exists reports whether Redis has the key.
func (v *Value) Exists() bool { return v.Type != "" }

// Has reports whether Texts[i] holds a value, as opposed to standing in for a missing hash field.
func (v *Value) Has(i int) bool { return v.Missing == nil || !v.Missing[i] }

// textOverhead is the estimated memory cost of a string, in addition to its bytes.
const textOverhead = 16

// Size estimates the memory used by values, in bytes. The Lua scripts use the same formula.
func Size(values ...Value) int {
	size := 0
	for i := range values {
		size += values[i].size()
	}
	return size
}

func (v *Value) size() int {
	size := 0
	for i, text := range v.Texts {
		if v.Has(i) {
			size += TextSize(text)
		}
	}

	if v.Tail != nil {
		for _, entry := range v.Tail.Entries {
			size += TextSize(entry.ID) + TextSize(entry.Fields...)
		}
	}
	return size
}

// TextSize estimates the memory used by strings, in bytes.
func TextSize(texts ...string) int {
	size := 0
	for _, text := range texts {
		size += textOverhead + len(text)
	}
	return size
}

// lookupField returns the first value with this name in a list of names and values.
func lookupField(pairs []string, name string) (text string, exists bool) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i] == name {
			return pairs[i+1], true
		}
	}
	return "", false
}
