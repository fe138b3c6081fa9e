// SPDX-License-Identifier: GPL-2.0-only
/*
 * The programs that the benchmarks run inside nodes.
 *
 *	measure call null|write1|read4k COUNT	nanoseconds of one system call
 *	measure call burst COUNT		the same for null, if the program computes before each batch
 *	measure spin COUNT [THREADS]		nanoseconds of a loop that only computes, in each thread
 *	measure hold MIB [THREADS]		has so much memory, all different, until asked to end
 *	measure pass COUNT			nanoseconds for one thread to wake another, and to be woken by it
 *	measure fork|spawn COUNT		nanoseconds of a child that ends at once, or that runs true
 *	measure serve PORT			the peer of the next two
 *	measure ping ADDRESS PORT OUT IN COUNT	nanoseconds of a round trip of OUT and IN bytes over TCP
 *	measure stream ADDRESS PORT MIB plain|aes|chacha	nanoseconds until so much has arrived
 *	measure small DIR BLOCK COUNT		nanoseconds of so many small files in DIR, written in blocks
 *
 * call, spin, hold, pass, fork and spawn are ready first (see tests/probes/probe.h), may then be moved, and begin when
 * they are asked for a sign of life. The best of several batches is printed: others were disturbed.
 */
#include "../tests/probes/probe.h"
#include <arpa/inet.h>
#include <fcntl.h>
#include <linux/tls.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#define BATCHES 5
#define BLOCK 65536
#define MOST_THREADS 64

static char block[BLOCK] __attribute__((aligned(4096)));

/* Wait until asked; false when there is nobody any more. */
static bool asked(void)
{
	char byte;

	return probe_ask < 0 || read(probe_ask, &byte, 1) == 1;
}

/* The time for which the program computes before each batch. */
static int64_t compute_ns;

/* The best batch's time for one of COUNT turns. */
static double best(void (*turn)(void), long count)
{
	double least = 0;

	for (int batch = 0; batch < BATCHES; batch++) {
		int64_t start = probe_now(CLOCK_MONOTONIC), due = start + compute_ns, took;

		while (start < due)
			start = probe_now(CLOCK_MONOTONIC);
		for (long i = 0; i < count; i++)
			turn();
		took = probe_now(CLOCK_MONOTONIC) - start;
		if (!batch || (double)took / count < least)
			least = (double)took / count;
	}
	return least;
}

static int file;

/* Its answer is home's to give, and takes home no time. */
static void null_call(void)
{
	must(syscall(SYS_umask, 022));
}

static void write1_call(void)
{
	expect(syscall(SYS_write, file, block, 1) == 1, "%s", strerror(errno));
}

static void read4k_call(void)
{
	expect(syscall(SYS_pread64, file, block, 4096, 0) == 4096, "%s", strerror(errno));
}

/* Measures turns that begin when somebody asks. */
static int when_asked(void (*turn)(void), long count)
{
	probe_ready();
	if (asked())
		printf("%.0f\n", best(turn, count));
	fflush(stdout);
	probe_say("alive", 1);
	asked();
	return 0;
}

static int call(const char *which, long count)
{
	void (*turn)(void) = null_call;

	if (!strcmp(which, "burst")) {
		compute_ns = 200000000;
	} else if (!strcmp(which, "write1")) {
		file = must(open("/dev/null", O_WRONLY));
		turn = write1_call;
	} else if (!strcmp(which, "read4k")) {
		char name[] = "/tmp/measure.XXXXXX";

		file = must(mkstemp(name));
		must(unlink(name));
		must(write(file, block, 4096));
		/* A second descriptor keeps the reads at home. */
		must(dup(file));
		turn = read4k_call;
	}
	return when_asked(turn, count);
}

/* Starts all but the first of COUNT threads. */
static void start_threads(pthread_t *threads, long count, void *(*work)(void *), void *with)
{
	for (long i = 1; i < count; i++)
		expect(!pthread_create(&threads[i], NULL, work, with), "no thread");
}

static void *compute(void *count)
{
	uint64_t x = 1;

	for (long i = 0; i < *(long *)count; i++)
		x = x * 6364136223846793005ULL + 1442695040888963407ULL + (x >> 60);
	return (void *)x;
}

static int spin(long count, long threads)
{
	pthread_t others[MOST_THREADS];
	int64_t start;
	void *x;

	probe_ready();
	if (!asked())
		return 0;
	start = probe_now(CLOCK_MONOTONIC);
	start_threads(others, threads, compute, &count);
	x = compute(&count);
	for (long i = 1; i < threads; i++)
		expect(!pthread_join(others[i], NULL), "no end");
	printf("%ld %lx\n", (long)(probe_now(CLOCK_MONOTONIC) - start), (unsigned long)x);
	fflush(stdout);
	probe_say("alive", 1);
	asked();
	return 0;
}

static void *rest(void *with)
{
	for (;;)
		pause();
	return with;
}

static int hold(long mebibytes, long threads)
{
	pthread_t others[MOST_THREADS];
	size_t words = mebibytes << 17;
	uint64_t *memory = must(mmap(NULL, words * 8, PROT_READ | PROT_WRITE,
				     MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0));

	for (size_t i = 0; i < words; i++)
		memory[i] = probe_pattern(5, i);
	start_threads(others, threads, rest, NULL);
	probe_ready();
	while (asked())
		probe_say("alive", ++probe_answers);
	return 0;
}

static sem_t there, back;

static void *answer(void *with)
{
	for (;;) {
		sem_wait(&there);
		sem_post(&back);
	}
	return with;
}

static void pass_on(void)
{
	sem_post(&there);
	sem_wait(&back);
}

static int pass(long count)
{
	pthread_t others[2];

	start_threads(others, 2, answer, NULL);
	return when_asked(pass_on, count);
}

static void await_child(pid_t child)
{
	int status;

	expect(waitpid(child, &status, 0) == child && !status, "status %#x", status);
}

static void bear_child(void)
{
	pid_t child = must(fork());

	if (!child)
		_exit(0);
	await_child(child);
}

static void run_true(void)
{
	char *const argv[] = { "true", NULL };
	pid_t child;

	expect(!posix_spawn(&child, "/bin/true", NULL, NULL, argv, argv + 1), "no program");
	await_child(child);
}

static void whole(int stream, size_t size)
{
	while (size) {
		ssize_t part = recv(stream, block, size < BLOCK ? size : BLOCK, 0);

		if (part == 0)
			exit(0);
		size -= must(part);
	}
}

static void send_whole(int stream, size_t size)
{
	while (size)
		size -= must(send(stream, block, size < BLOCK ? size : BLOCK, MSG_NOSIGNAL));
}

static int quick(int stream)
{
	int yes = 1;

	must(setsockopt(stream, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof(yes)));
	return stream;
}

/* What the caller wants: so many turns of IN bytes from it and OUT bytes back. */
struct wish {
	uint64_t in, out, count;
	uint64_t cipher;	/* TLS_CIPHER_* for the caller's bytes, or 0 */
};

/* Makes the kernel encrypt one direction, as between nodes. The key does not affect the speed. */
static void encrypt_stream(int stream, int direction, int cipher)
{
	union {
		struct tls_crypto_info info;
		struct tls12_crypto_info_aes_gcm_128 aes;
		struct tls12_crypto_info_chacha20_poly1305 chacha;
	} key;
	int yes = 1;

	if (!cipher)
		return;
	memset(&key, 1, sizeof(key));
	key.info = (struct tls_crypto_info){ TLS_1_3_VERSION, cipher };
	must(setsockopt(stream, IPPROTO_TCP, TCP_ULP, "tls", sizeof("tls")));
	must(setsockopt(stream, SOL_TLS, direction, &key,
			cipher == TLS_CIPHER_AES_GCM_128 ? sizeof(key.aes) : sizeof(key.chacha)));
	if (direction == TLS_RX)
		must(setsockopt(stream, SOL_TLS, TLS_RX_EXPECT_NO_PAD, &yes, sizeof(yes)));
}

static int serve(int port)
{
	struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(port) };
	int listener = must(socket(AF_INET, SOCK_STREAM, 0)), yes = 1;

	must(setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof(yes)));
	must(bind(listener, (struct sockaddr *)&address, sizeof(address)));
	must(listen(listener, 4));
	puts("listening");
	fflush(stdout);
	for (;;) {
		int stream = quick(must(accept(listener, NULL, NULL)));
		struct wish wish;

		expect(recv(stream, &wish, sizeof(wish), MSG_WAITALL) == sizeof(wish), "no wish");
		encrypt_stream(stream, TLS_RX, wish.cipher);
		for (uint64_t i = 0; i < wish.count; i++) {
			whole(stream, wish.in);
			send_whole(stream, wish.out);
		}
		must(close(stream));
	}
}

static int stream;
static struct wish wish;

static void ping(void)
{
	send_whole(stream, wish.in);
	whole(stream, wish.out);
}

static int measure(const char *peer, int port, uint64_t out, uint64_t in, long count, int batches, int cipher)
{
	struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(port) };

	expect(inet_pton(AF_INET, peer, &address.sin_addr) == 1, "%s is no address", peer);
	stream = quick(must(socket(AF_INET, SOCK_STREAM, 0)));
	must(connect(stream, (struct sockaddr *)&address, sizeof(address)));
	wish = (struct wish){ out, in, count * batches, cipher };
	must(send(stream, &wish, sizeof(wish), 0));
	encrypt_stream(stream, TLS_TX, cipher);
	if (batches == BATCHES) {
		printf("%.0f\n", best(ping, count));
	} else {
		int64_t start = probe_now(CLOCK_MONOTONIC);

		ping();
		printf("%ld\n", (long)(probe_now(CLOCK_MONOTONIC) - start));
	}
	return 0;
}

/* Writes to the end of a file, in blocks. */
static void extend(const char *name, int flags, size_t size, size_t step)
{
	int to = must(open(name, O_WRONLY | O_APPEND | flags, 0644));

	for (; size; size -= step) {
		if (step > size)
			step = size;
		expect(must(write(to, block, step)) == (ssize_t)step, "a short write");
	}
	must(close(to));
}

static void read_all(const char *name, size_t step)
{
	int from = must(open(name, O_RDONLY));

	while (must(read(from, block, step)))
		;
	must(close(from));
}

/*
 * As a mail server works: COUNT files of 0.5 to 10 KiB; then, four times as often, one is read or grows, and one
 * is removed and made anew; then all go.
 */
static int small(const char *place, size_t step, long count)
{
	uint64_t x = 1;
	int64_t start;
	char name[24];

	must(chdir(place));
	start = probe_now(CLOCK_MONOTONIC);
	for (long i = 0; i < 6 * count; i++) {
		x = x * 6364136223846793005ULL + 1442695040888963407ULL;
		snprintf(name, sizeof(name), "%ld", i < count || i >= 5 * count ? i % count : (long)(x >> 33) % count);
		if (i >= count && i < 5 * count) {
			if (x >> 63)
				read_all(name, step);
			else
				extend(name, 0, step < 4096 ? step : 4096, step);
			snprintf(name, sizeof(name), "%ld", (long)(x >> 20 & 0xfffff) % count);
		}
		if (i >= count)
			must(unlink(name));
		if (i < 5 * count)
			extend(name, O_CREAT | O_EXCL, 512 + (x >> 40) % 9728, step);
	}
	printf("%ld\n", (long)(probe_now(CLOCK_MONOTONIC) - start));
	return 0;
}

static int cipher_of(const char *name)
{
	return !strcmp(name, "aes") ? TLS_CIPHER_AES_GCM_128 :
	       !strcmp(name, "chacha") ? TLS_CIPHER_CHACHA20_POLY1305 : 0;
}

int main(int argc, char **argv)
{
	const char *what = argc > 1 ? argv[1] : "";

	if (!strcmp(what, "call") && argc == 4)
		return call(argv[2], atol(argv[3]));
	long threads = argc == 4 ? atol(argv[3]) : 1;

	if (!strcmp(what, "spin") && argc >= 3 && threads <= MOST_THREADS)
		return spin(atol(argv[2]), threads);
	if (!strcmp(what, "hold") && argc >= 3 && threads <= MOST_THREADS)
		return hold(atol(argv[2]), threads);
	if (!strcmp(what, "pass") && argc == 3)
		return pass(atol(argv[2]));
	if (!strcmp(what, "fork") && argc == 3)
		return when_asked(bear_child, atol(argv[2]));
	if (!strcmp(what, "spawn") && argc == 3)
		return when_asked(run_true, atol(argv[2]));
	if (!strcmp(what, "serve") && argc == 3)
		return serve(atoi(argv[2]));
	if (!strcmp(what, "ping") && argc == 7)
		return measure(argv[2], atoi(argv[3]), atol(argv[4]), atol(argv[5]), atol(argv[6]), BATCHES, 0);
	if (!strcmp(what, "stream") && argc == 6)
		return measure(argv[2], atoi(argv[3]), (uint64_t)atol(argv[4]) << 20, 1, 1, 1, cipher_of(argv[5]));
	if (!strcmp(what, "small") && argc == 5)
		return small(argv[2], atol(argv[3]), atol(argv[4]));
	fputs("usage: see the head of measure.c\n", stderr);
	return 2;
}
