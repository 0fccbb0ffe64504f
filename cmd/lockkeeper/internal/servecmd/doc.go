// Package servecmd implements lockkeeper serve, which serves the dashboard, health checks, metrics and HTTP API.
package servecmd
