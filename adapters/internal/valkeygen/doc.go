// Command valkeygen generates package valkeyconn from package rueidisconn. Valkey-go is a fork of rueidis with the
// same API under different names, and the two share no types, so one adapter can't serve both.
//
// After you change rueidisconn, run this from the repository root:
//
//	go generate ./adapters/...
package main
