package rows

import (
	"errors"
	"fmt"
)

// Some mappings lose information, so their rows can't be traced back to Redis. For example, if the primary key for
// "views:{post}:{day}" is only the post, all its days share one row. This file detects such mappings.

// CheckOwnRows returns an error if several items can map to the same row.
func (m *Mapper) CheckOwnRows() error {
	isInPrimaryKey := func(from origin, index int) bool {
		i := m.findColumn(from, index)
		return i != noColumn && i < m.keyWidth
	}
	checkParts := func(from origin) error {
		for i, part := range m.patterns()[from].Parts {
			if !isInPrimaryKey(from, i) {
				return fmt.Errorf("several entries can map to the same row, because the row's key lacks the part {%s}", part)
			}
		}
		return nil
	}
	if err := checkParts(fromKeyPart); err != nil {
		return err
	}
	if !m.IsEach && m.Type != Stream {
		return nil // the Redis key identifies the item
	}
	// The Redis key has many items, so the primary key also needs the item's name, either whole or as all of its parts.
	const whole = 0 // the index for an origin that has no parts
	isMember := m.Type == Set || m.Type == SortedSet
	switch {
	case isInPrimaryKey(fromName, whole), isMember && isInPrimaryKey(fromPayload, whole):
		return nil
	case m.Name != nil:
		return checkParts(fromNamePart)
	case isMember && m.Value != nil:
		return checkParts(fromValuePart)
	}
	return errors.New("several entries of a Redis key can map to the same row, because the row's key lacks their name")
}

// CheckEncoding returns an error if items can't be rebuilt from their rows. The mapper must pass CheckOwnRows.
func (m *Mapper) CheckEncoding() error {
	if m.expandsArray() {
		return fmt.Errorf("the table has only the elements of %s, not the enclosing JSON document", m.Path)
	}
	if err := m.checkKeyReversible(); err != nil {
		return err
	}
	keepsRemovedRows := !m.ExactKey && !m.OwnsEntries
	switch {
	case m.quoting == Quoted:
		return errors.New("with quoted: true, the table does not record which quotes and class names the application expects")
	case m.ReadsAllFields && !m.ExactKey:
		return errors.New("whole hashes can only be loaded if the key columns are exactly the parts of the key pattern")
	case m.Type == List && m.OwnsEntries:
		return errors.New("lists can only be loaded if the mapping does not use each, and its key columns are exactly the parts of the key pattern")
	case (m.Type == List || m.Type == Set) && keepsRemovedRows:
		return fmt.Errorf("the rows of removed elements stay in the table, so the current contents of the %s are unknown", m.Type)
	}
	return m.checkValueStored()
}

// checkKeyReversible returns an error unless a row's primary key leads back to exactly one item, which has no other row.
func (m *Mapper) checkKeyReversible() error {
	for _, c := range m.columns[:m.keyWidth] {
		// Names, sorted set members and constants (fromDefault) stay the same when an item is updated. Any other
		// primary key column can change, which gives the item a second row.
		isInName := c.origin == fromKeyPart || c.origin == fromNamePart || c.origin == fromName
		isInMember := m.Type == SortedSet && c.origin != fromScore
		switch {
		case !c.Type.Kind.CanBeKey():
			return fmt.Errorf("the key column %q is a %s, which the application can write in several formats", c.Name, c.Type)
		case !isInName && !isInMember && c.origin != fromDefault:
			return fmt.Errorf("one entry may have produced several rows, because the key column %q comes from its value", c.Name)
		}
	}
	return nil
}

// checkValueStored returns an error unless the columns store enough to rebuild an item's value or score.
func (m *Mapper) checkValueStored() error {
	switch {
	case m.Type == SortedSet && m.scoreColumn() == noColumn:
		return errors.New("no column stores the score")
	case m.Type == SortedSet, m.Type == Set, m.Kind() == Hash, m.wholeValueColumn() != noColumn:
		// Members and hashes need no value column: a member is in the primary key, and a hash is rebuilt from its fields.
		return nil
	case m.IsJSON:
		return errors.New(`the table has only parts of the JSON: no json column stores the field "."`)
	case m.Value == nil:
		return errors.New("no column stores the value")
	}
	for i, part := range m.Value.Parts {
		if m.findColumn(fromValuePart, i) == noColumn {
			return fmt.Errorf("no column stores the part {%s} of the value", part)
		}
	}
	return nil
}
