package web

import (
	"context"
	"net/http"
)

// A user identifies who sent a request. The zero value is anonymous and read-only, and applies to everyone if no users
// are configured.
type user struct {
	Name   string
	MayAct bool
}

type userKey struct{}

// WithUser returns r with a user attached. Call it from [Config.Authenticate].
func WithUser(r *http.Request, name string, mayAct bool) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), userKey{}, user{name, mayAct}))
}

// userOf returns the user of a request.
func userOf(ctx context.Context) user {
	u, _ := ctx.Value(userKey{}).(user)
	return u
}
