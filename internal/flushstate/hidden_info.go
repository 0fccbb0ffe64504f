package flushstate

// Unseen lists what a flush job can't detect because the server hides INFO fields from scripts, one phrase per field. The job
// continues with its remaining safeguards. The phrases are part of a log message, so they must not change.
func (s Server) Unseen() (phrases []string) {
	if s.RunID == "" {
		phrases = append(phrases, "a failover during a scan, which can then miss keys until the next scan (run_id)")
	}

	if s.StartedBy == 0 {
		phrases = append(phrases, "whether a loss of under 90 s comes from a snapshot, so it reports the loss and does not halt (uptime_in_seconds)")
	}

	if s.Stream == "" {
		phrases = append(phrases, "a failover while it reads a batch, which can leave rows newer than their keys without a report (master_replid)")
	}

	return phrases
}
