// Package tasks tracks a client's in-flight calls and goroutines, so that Client.Close doesn't leak any.
//
// Close calls [Group.RefuseCalls] and then [Group.Finish]. If its context is done before Finish returns, it calls
// [Group.Stop].
package tasks
