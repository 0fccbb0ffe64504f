// A clock for Debian's cron, loaded with LD_PRELOAD. Time stands still until cron sleeps. Then the clock waits
// for all jobs, and jumps to the next instant of /run/instants, so that nothing depends on the machine's speed.
// It writes each instant to /run/ran, where the jobs write too, and ends cron after the last one.
#include <errno.h>
#include <stdio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static time_t now = 1000000000;
static long position; // no file stays open, because cron's children would move its position when they exit

time_t time(time_t *result) {
	if (result)
		*result = now;
	return now;
}

unsigned sleep(unsigned seconds) {
	while (wait(NULL) > 0 || errno == EINTR)
		;
	FILE *instants = fopen("/run/instants", "r"), *ran = fopen("/run/ran", "a");
	long next;
	if (!instants || !ran || fseek(instants, position, SEEK_SET))
		_exit(1);
	if (fscanf(instants, "%ld", &next) != 1)
		_exit(0);
	now = next;
	position = ftell(instants);
	fprintf(ran, "at %ld\n", next);
	fclose(instants);
	fclose(ran);
	return 0;
}
