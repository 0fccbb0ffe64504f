package web

import (
	"context"
	"net/http"
)

// A user is the sender of a request. The zero user has no name and may only look: it stands for
// everybody if no users are configured.
type user struct {
	Name   string
	MayAct bool
}

type userKey struct{}

// WithUser returns the request with its user, for [Config.Authenticate].
func WithUser(r *http.Request, name string, mayAct bool) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), userKey{}, user{name, mayAct}))
}

// userOf returns the user of a request.
func userOf(ctx context.Context) user {
	u, _ := ctx.Value(userKey{}).(user)
	return u
}
