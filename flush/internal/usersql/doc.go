// Package usersql tokenizes and validates the statements in a mapping's sql setting, such as:
//
//	UPDATE posts SET views = views + :delta WHERE id = :id
//
// Here, UPDATE is the statement's verb, and :delta and :id are its parameters. Each parameter refers by name to one of
// the values that the mapping reads from Redis.
//
// The statements run inside the worker's transaction, so [Parse] rejects any that could commit it or roll it back. Each
// database supplies its lexical rules as a [Syntax]. The package does no I/O.
package usersql
