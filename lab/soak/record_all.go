package main

import (
	"slices"
	"strings"
)

// This file has what the recorder knows of the two scripts with which All takes and releases free locks together.

// Suffixes of the keys of a waiting line.
const (
	lineSuffix   = ":lk-line"
	placesSuffix = ":lk-places"
)

// isOfAll reports whether keys are those of acquireall or releaseall: no other script names lines without their places.
func isOfAll(keys []string) bool {
	has := func(suffix string) bool {
		return slices.ContainsFunc(keys, func(key string) bool { return strings.HasSuffix(key, suffix) })
	}
	return has(lineSuffix) && !has(placesSuffix)
}

// describeAll returns one event for each lock in a request of All. The last owner also holds for all further locks.
func describeAll(keys, args []string) (sent []event) {
	if strings.HasSuffix(keys[len(keys)-1], lineSuffix) {
		for i, key := range keys[:len(keys)/2] {
			owner := args[min(i, len(args)-1)]
			sent = append(sent, event{What: asked, Text: toRelease, Name: lockOf(key), Owner: ownerOf(owner)})
		}

		return sent
	}

	for i, key := range keys[:len(keys)/3] {
		owner := args[min(3*i+1, len(args)-3)]
		sent = append(sent, event{What: asked, Text: toAcquire, Name: lockOf(key), Owner: ownerOf(owner)})
	}

	return sent
}

// readOfAll takes in what the reply to a request of All says about its i-th lock.
func (e *event) readOfAll(script string, i int, reply any) {
	list, _ := reply.([]any)
	switch {
	case reply == int64(-1):
		e.Text = dark
	case script == toAcquire && len(list) > 1:
		e.Text, e.Fence = yes, digits(list[i+1])
	case script == toAcquire && digits(reply) > 0:
		e.Text, e.Fence = yes, digits(reply)
	case script == toRelease && (reply == int64(1) || len(list) > i && list[i] == int64(1)):
		e.Text = yes
	default: // the client goes on with a request for each lock
		e.Text = nothing
	}
}
