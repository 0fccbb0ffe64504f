package dialect

// lookupFindsParent goes by affinities, since the declared types needn't match. A foreign key sees a value after both
// the child's and the parent's affinity have converted it, whereas a lookup applies only the parent's. They agree if
// the child keeps the value, or if the parent repeats or undoes its conversion.
func (s sqlite) lookupFindsParent(child, parent *columnCodec, v any) bool {
	if child.isHex && !parent.isHex {
		return false // in the opposite case, and for timestamps, the lookup tries every format
	}
	ofChild, ofParent := affinityOf(child.column.typ), affinityOf(parent.column.typ)
	if ofChild == noAffinity {
		return true
	}

	switch sent := s.encodeArgument(child.encodeValue(v)).(type) {
	case int64:
		if ofChild == realAffinity {
			const maxExact = 1 << 53
			return ofParent != textAffinity && -maxExact <= sent && sent <= maxExact // as text, 7.0 isn't 7
		}
		return ofChild != textAffinity || ofParent == textAffinity || ofParent.isNumber()
	case []byte:
		return true // no affinity converts a blob
	case string:
		if ofChild == textAffinity || ofChild == ofParent || !numeral.MatchString(sent) {
			return true
		}
		isStoredAsInteger := ofChild != realAffinity && checkNumeral(child.column.name, sent) == ""
		return isStoredAsInteger && (ofParent == textAffinity || ofParent.isNumber())
	}
	return false
}
