package cli

// HasPasswordInFlag reports whether --redis contains a password. Call it while the command's arguments are validated,
// because the URL or its password may come from the environment after that.
func (a *App) HasPasswordInFlag() bool {
	t, err := parseRedis(a.redis.urls)
	return err == nil && t.server.Password != ""
}
