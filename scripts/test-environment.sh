#!/usr/bin/env bash
# Prints a checksum of the test inputs that Go's test cache can't see, because only child processes read them.
set -u
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit

IFS=: read -ra path <<<"$PATH"
{
	date +%F # bounds the age of a result, whatever else has changed
	id
	env | grep -E '^(LOCKKEEPER_|PG|MYSQL|MARIADB|TZ=|LANG=|LC_)' | sort
	# Servers and other programs. Some of these paths don't exist.
	ls -lL "${path[@]}" /usr/sbin /usr/lib/postgresql/*/bin "${LOCKKEEPER_POSTGRES_BIN:-}" \
		"${LOCKKEEPER_REDIS_SERVER:-}" "${LOCKKEEPER_MARIADBD:-}" 2>/dev/null
	find examples packaging cmd -type f ! -name '*.go' -exec cksum {} + | sort
} | cksum | cut -d' ' -f1
