// Package web shows over HTTP the state of everything that uses Lockkeeper on one Redis. Its
// [Handler] needs only a [monitor.Collector]: it knows no flags and no exit codes. Go programs mount
// it through package dashboard.
//
//   - handler.go lists all paths. Its guard checks the host name of each request, and sets the headers of the
//     answer.
//   - origin.go refuses requests of other sites, and names.go keeps names whole in links; both also behind a proxy.
//   - page.go and subpages.go have the pages, and templates/ has their HTML.
//   - actions.go and verbs.go carry out what users request, and questions.go asks before dangerous actions.
//   - output.go shows what runs print, to those who may see it.
//   - checks.go answers monitors with one line of text.
//   - api.go sends the JSON of the commands, and events.go sends changes of locks.
//   - server.go runs a handler until a context ends.
package web
