package bench

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// inspectServer records the server's version and existing load. On a cluster, the load is summed over all
// primaries.
func (b *bench) inspectServer(ctx context.Context, server *cli.Server) {
	texts, err := server.Info(ctx, "server")
	if err != nil {
		b.noInfo = true
		b.note("INFO failed (%s), so the server's CPU time is unknown", err)
		return
	}

	if version := flushstate.ParseInfo(texts[0])["redis_version"]; version != "" {
		b.out.RedisVersion = &version
	}

	perSecond := func(text string) float64 {
		n, err := strconv.ParseFloat(flushstate.ParseInfo(text)["instantaneous_ops_per_sec"], 64)
		if err != nil {
			return -1
		}

		return n
	}
	if n := sum(ctx, server, "stats", perSecond); n >= 0 {
		b.out.CommandsBefore = &n
		if n >= 1000 {
			b.note("other clients were sending %s commands per second when the run started; the server's CPU time includes their load", grouped(n))
		}
	}
}

// A usage is a snapshot of cumulative resource use. Unknown values are negative.
type usage struct {
	process  [2]time.Duration // CPU time of this process, before and after querying the server
	server   float64          // CPU time of the server in us
	scripts  float64          // time of EVAL and EVALSHA in us
	requests int64
}

func (b *bench) measure(ctx context.Context, clients []*client) usage {
	u := usage{server: -1, scripts: -1}
	u.process[0] = processCPU()
	for _, c := range clients {
		u.requests += c.meter.requests.Load()
	}

	if !b.noInfo {
		requestCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()

		u.server = sum(requestCtx, clients[0].Server, "cpu", serverCPU)
		u.scripts = sum(requestCtx, clients[0].Server, "commandstats", scriptTime)
	}

	u.process[1] = processCPU()
	return u
}

// sum totals an INFO value over all servers. The result is negative if any value is unknown.
func sum(ctx context.Context, server *cli.Server, section string, read func(info string) float64) (total float64) {
	texts, err := server.Info(ctx, section)
	if err != nil {
		return -1
	}

	for _, text := range texts {
		n := read(text)
		if n < 0 {
			return -1
		}

		total += n
	}

	return total
}

// cost returns the average cost of n operations between two usages.
func (u usage) cost(before usage, n int) Cost {
	each := func(before, after float64) *float64 {
		if before < 0 || after < before || n == 0 {
			return nil
		}

		return rounded((after - before) / float64(n))
	}
	var c Cost
	if requests := each(float64(before.requests), float64(u.requests)); requests != nil {
		c.Requests = *requests
	}

	c.ProcessCPU = each(micros(before.process[1]), micros(u.process[0]))
	c.ServerCPU = each(before.server, u.server)
	c.ServerScripts = each(before.scripts, u.scripts)
	return c
}

// serverCPU returns the CPU time of the server's process in us, from INFO cpu.
func serverCPU(info string) float64 {
	fields := flushstate.ParseInfo(info)
	user, err := strconv.ParseFloat(fields["used_cpu_user"], 64)
	if err != nil {
		return -1
	}

	sys, err := strconv.ParseFloat(fields["used_cpu_sys"], 64)
	if err != nil {
		return -1
	}

	return (user + sys) * 1e6
}

// scriptTime returns the time of all scripts in us, from INFO commandstats.
func scriptTime(info string) float64 {
	fields := flushstate.ParseInfo(info)
	total := -1.0
	for _, command := range []string{"cmdstat_eval", "cmdstat_evalsha"} {
		for part := range strings.SplitSeq(fields[command], ",") {
			if text, ok := strings.CutPrefix(part, "usec="); ok {
				if n, err := strconv.ParseFloat(text, 64); err == nil {
					total = max(total, 0) + n
				}
			}
		}
	}

	return total
}
