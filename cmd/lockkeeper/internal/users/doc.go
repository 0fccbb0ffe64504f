// Package users authenticates dashboard requests against a users file, or by a header from a trusted proxy.
// [Authenticator] provides the HTTP middleware.
package users
