package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// DescribeDatabases names the selected Redis database and any others that have keys, to reveal a wrong database number.
func (s *Server) DescribeDatabases(ctx context.Context) string {
	selected := strconv.Itoa(s.server.DB)
	description := fmt.Sprintf("using Redis database %s at %s", selected, s.Address)

	var others []string
	keyspace := s.Redis.Info(ctx, "keyspace").Val() // empty if the server denies INFO
	for line := range strings.Lines(keyspace) {
		name, _, _ := strings.Cut(line, ":") // db1:keys=2,expires=0,avg_ttl=0
		if number, ok := strings.CutPrefix(name, "db"); ok && number != selected {
			others = append(others, number)
		}
	}

	if len(others) > 0 {
		description += "; other databases with keys: " + strings.Join(others, ", ")
	}

	return description
}
