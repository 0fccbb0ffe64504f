// Package tasks keeps track of the calls and goroutines of a client, so that Client.Close leaves none behind.
//
// Close first calls [Group.RefuseCalls], and then [Group.Finish]. If its context ends before that has returned, it calls
// [Group.Stop].
package tasks
