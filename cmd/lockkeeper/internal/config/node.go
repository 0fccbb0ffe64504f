package config

import "go.yaml.in/yaml/v4"

// A node is a node of the YAML syntax tree. A nil *node represents an absent value.
type node = yaml.Node

// A form is the kind of a YAML value, worded for use in error messages.
type form string

const (
	isNothing     form = "no value"
	isText        form = "a string"
	isLines       form = "a multiline string"
	isNumber      form = "a number"
	isBoolean     form = "a boolean"
	isObject      form = "\"key: value\" pairs"
	isList        form = "a list"
	isReference   form = "a YAML anchor or alias (not supported)"
	hasTag        form = "a YAML tag (not supported)"
	isOtherScalar form = "a value of an unknown type"
)

// formOf classifies a node.
func formOf(n *node) form {
	switch {
	case n == nil:
		return isNothing
	case n.Kind == yaml.AliasNode || n.Anchor != "":
		return isReference
	case n.Style&yaml.TaggedStyle != 0:
		return hasTag
	case n.Kind == yaml.MappingNode:
		return isObject
	case n.Kind == yaml.SequenceNode:
		return isList
	case n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		return isLines
	}

	switch n.Tag {
	case "!!null":
		return isNothing
	case "!!int", "!!float":
		return isNumber
	case "!!bool":
		return isBoolean
	case "!!str", "!!timestamp", "!!merge":
		return isText
	}

	return isOtherScalar
}

// itemsOf returns the items of a list, or any other value as the only item.
func itemsOf(n *node) []*node {
	if formOf(n) == isList {
		return n.Content
	}

	return []*node{n}
}

// position returns where a node begins.
func position(n *node) (line, column int) {
	if n == nil {
		return 1, 1
	}

	return max(n.Line, 1), max(n.Column, 1)
}
