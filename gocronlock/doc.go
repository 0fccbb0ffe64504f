// Package gocronlock forwards to adapters/gocronlock for backward compatibility.
//
// Deprecated: import github.com/lockkeeper/lockkeeper/adapters/gocronlock.
package gocronlock

import (
	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/gocronlock"
)

type (
	// Elector is an alias for [gocronlock.Elector].
	Elector = gocronlock.Elector
	// Locker is an alias for [gocronlock.Locker].
	Locker = gocronlock.Locker
)

// NewElector calls [gocronlock.NewElector].
func NewElector(locks *lockkeeper.Client, name string, options ...lockkeeper.Option) *Elector {
	return gocronlock.NewElector(locks, name, options...)
}

// NewLocker calls [gocronlock.NewLocker].
func NewLocker(locks *lockkeeper.Client, options ...lockkeeper.Option) *Locker {
	return gocronlock.NewLocker(locks, options...)
}
