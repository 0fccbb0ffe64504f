// Package locktest has the black-box tests of the lock: they use only the public API of the root package, on a real
// Redis or under a fake clock. It has no code besides its tests.
package locktest
