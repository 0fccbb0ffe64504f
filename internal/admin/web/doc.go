// Package web implements the dashboard, the health checks and the JSON API. Its [Handler] needs only a
// [monitor.Collector], and is independent of the CLI. Go programs mount it through package dashboard.
//
//   - handler.go defines the routes, validates the Host header and sets security headers.
//   - origin.go rejects cross-origin actions, and names.go encodes names in URLs. Both account for reverse proxies.
//   - page.go, subpages.go and lockpages.go render the pages from the HTML in templates/.
//   - joblist.go and roworder.go select the rows of a table of jobs. jobrow.go fills them in from status.go, strip.go
//     and plot.go.
//   - actions.go and jobactions.go perform user actions, and confirm.go prompts before dangerous ones.
//   - output.go serves the output of runs to authorized users.
//   - checks.go serves one-line health checks.
//   - api.go serves the same JSON as the CLI, and events.go streams lock events.
//   - server.go runs an HTTP server with graceful shutdown.
package web
