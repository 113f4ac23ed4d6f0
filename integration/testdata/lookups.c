// Looks names up until SIGTERM, 20 times a second, and prints the result as JSON. In a name, %d stands for a counter.
// lookups/main.go does the same with Go's resolver.
#include <netdb.h>
#include <signal.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

static double now_ms(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return t.tv_sec * 1e3 + t.tv_nsec / 1e6;
}

int main(int argc, char **argv) {
	// Blocked, because the signal would interrupt a lookup.
	sigset_t stop;
	sigemptyset(&stop);
	sigaddset(&stop, SIGTERM);
	sigprocmask(SIG_BLOCK, &stop, NULL);
	const struct timespec pause = {0, 50 * 1000 * 1000};
	int lookups = 0, failed = 0;
	double longest = 0;
	do {
		char name[256];
		snprintf(name, sizeof name, argv[1 + lookups % (argc - 1)], lookups);
		struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
		double began = now_ms();
		int err = getaddrinfo(name, NULL, &hints, &found);
		double took = now_ms() - began;
		longest = took > longest ? took : longest;
		if (err) {
			failed++;
			fprintf(stderr, "%ld: %s: %s\n", (long)time(NULL), name, gai_strerror(err));
		} else {
			freeaddrinfo(found);
		}
		if (++lookups == argc) {
			puts("begun");
			fflush(stdout);
		}
	} while (sigtimedwait(&stop, NULL, &pause) != SIGTERM);
	printf("{\"lookups\": %d, \"failed\": %d, \"longest_ms\": %.1f}\n", lookups, failed, longest);
	return 0;
}
