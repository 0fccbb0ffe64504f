// Package dashboard embeds the dashboard, health checks and JSON API of "lockkeeper serve" in your own
// HTTP server:
//
//	page := dashboard.New(locks, dashboard.Config{Hosts: []string{"admin.example.com"}})
//	defer page.Close()
//	mux.Handle("/locks/", http.StripPrefix("/locks", page))
//
// Put the handler behind authentication: by default, anyone who can reach it can view everything except
// the output of runs. Use [WithUser] to identify users and allow actions. Only users who may act see
// output, unless Config.OutputForAll is set.
//
// The handler serves every endpoint in the manual except /metrics:
// https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/monitoring.md
package dashboard
