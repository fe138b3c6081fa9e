// SPDX-License-Identifier: GPL-2.0-only
/*
 * A plugin for QEMU's TCG that counts a node's instructions, the calls of each kernel function, and
 * round trips over TCP. It can also limit the rate of instructions.
 *
 *	qemu-system-x86_64 -plugin count.so,counts=FILE ...
 *
 * lab/lab/counting.py creates FILE and reads it while the node runs. The file holds a &struct
 * header, the sorted addresses of the kernel's functions, and an array of &struct slot for each CPU.
 */
#include <fcntl.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* The declarations of qemu-plugin.h, which Debian does not ship. */
struct qemu_plugin_tb;
void qemu_plugin_register_vcpu_tb_trans_cb(uint64_t id,
					   void (*callback)(uint64_t, struct qemu_plugin_tb *));
void qemu_plugin_register_vcpu_resume_cb(uint64_t id, void (*callback)(uint64_t, unsigned int));
void qemu_plugin_register_vcpu_tb_exec_cb(struct qemu_plugin_tb *tb,
					  void (*callback)(unsigned int, void *), int flags,
					  void *data);
size_t qemu_plugin_tb_n_insns(const struct qemu_plugin_tb *tb);
uint64_t qemu_plugin_tb_vaddr(const struct qemu_plugin_tb *tb);
int qemu_plugin_version = 2;

#define NSEC_PER_SEC	1000000000LL
/* The number of instructions after which a limited CPU reads the clock. */
#define QUANTUM		4096
#define MIN_SLEEP_NS	200000
/* A CPU that the host has delayed catches up by at most this time. */
#define MAX_CREDIT_NS	200000000

/* The slots before those of the functions. LATE (in ns) and ROUND_TRIPS use @instructions. */
enum { USER, TIMER, LATE, ROUND_TRIPS, FIRST_FUNCTION };

/* The events that the entry to a function can signal. */
enum event { TIMER_BEGIN, TIMER_END, RECEIVE, SEND, NR_EVENTS };

struct header {
	/* The limit in millions of instructions per second and CPU, or 0. The reader changes it. */
	_Atomic uint64_t mips;
	/* Whether TCP has received data since it last sent some. The reader clears it. */
	_Atomic uint64_t has_received;
	uint64_t nr_cpus;
	uint64_t nr_functions;
	/* The address of the function that signals each event. */
	uint64_t events[NR_EVENTS];
	/* The first address is 0, so that every instruction belongs to a function. */
	uint64_t addresses[];
};

struct slot {
	uint64_t instructions, calls;
};

/* A translation block of the kernel. It fits in the argument of a callback. */
union block {
	struct {
		uint32_t slot;
		uint16_t instructions;
		bool is_entry;
		/* An &enum event, or NR_EVENTS for none. */
		uint8_t event;
	};
	void *data;
};

struct cpu {
	struct slot *slots;
	/* The number of instructions since the last call of throttle(). */
	uint64_t unpaid;
	/* The time at which the limit allows the next instruction. */
	int64_t due_ns;
	bool in_timer;
} __attribute__((aligned(64)));

static struct header *header;
static struct cpu *cpus;

static int64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * NSEC_PER_SEC + now.tv_nsec;
}

/* Sleeps if the CPU is ahead of its limit, and records the time by which it has fallen behind. */
static __attribute__((noinline)) void throttle(struct cpu *cpu)
{
	uint64_t mips = header->mips, instructions = cpu->unpaid;
	int64_t ahead_ns;

	cpu->unpaid = 0;
	if (!mips) {
		cpu->due_ns = 0;
		return;
	}
	if (!cpu->due_ns)
		cpu->due_ns = now_ns();
	cpu->due_ns += instructions * 1000 / mips;
	ahead_ns = cpu->due_ns - now_ns();
	if (ahead_ns > MIN_SLEEP_NS) {
		nanosleep(&(struct timespec){ .tv_nsec = ahead_ns }, NULL);
	} else if (ahead_ns < -MAX_CREDIT_NS) {
		cpu->slots[LATE].instructions += -ahead_ns - MAX_CREDIT_NS;
		cpu->due_ns += -ahead_ns - MAX_CREDIT_NS;
	}
}

/* Keeps a CPU from earning credit while it is halted. */
static void resume(uint64_t id, unsigned int index)
{
	struct cpu *cpu = &cpus[index];

	if (cpu->due_ns && cpu->due_ns < now_ns())
		cpu->due_ns = 0;
}

static void charge(struct cpu *cpu, uint32_t slot, uint64_t instructions)
{
	cpu->slots[slot].instructions += instructions;
	cpu->unpaid += instructions;
	if (cpu->unpaid >= QUANTUM)
		throttle(cpu);
}

static void execute_user(unsigned int index, void *data)
{
	charge(&cpus[index], USER, (uintptr_t)data);
}

static __attribute__((noinline)) void handle(struct cpu *cpu, enum event event)
{
	if (event == RECEIVE)
		header->has_received = true;
	else if (event == SEND)
		cpu->slots[ROUND_TRIPS].instructions += atomic_exchange(&header->has_received, false);
	else
		cpu->in_timer = event == TIMER_BEGIN;
}

/* Timer interrupts have their own slot, because their number depends on the elapsed time. */
static void execute_kernel(unsigned int index, void *data)
{
	union block block = { .data = data };
	struct cpu *cpu = &cpus[index];

	if (block.event != NR_EVENTS)
		handle(cpu, block.event);
	cpu->slots[block.slot].calls += block.is_entry;
	charge(cpu, cpu->in_timer ? TIMER : block.slot, block.instructions);
}

/* Returns the index of the last function that begins at or before an address. */
static uint64_t function_at(uint64_t address)
{
	uint64_t low = 0, high = header->nr_functions;

	while (high - low > 1) {
		uint64_t middle = (low + high) / 2;

		if (header->addresses[middle] <= address)
			low = middle;
		else
			high = middle;
	}
	return low;
}

static void translate(uint64_t id, struct qemu_plugin_tb *tb)
{
	uint64_t address = qemu_plugin_tb_vaddr(tb), function;
	uintptr_t instructions = qemu_plugin_tb_n_insns(tb);
	union block block = { .data = NULL };

	if (!(address >> 63)) {
		qemu_plugin_register_vcpu_tb_exec_cb(tb, execute_user, 0, (void *)instructions);
		return;
	}
	function = function_at(address);
	block.slot = FIRST_FUNCTION + function;
	block.instructions = instructions;
	block.is_entry = address == header->addresses[function];
	while (block.event < NR_EVENTS && header->events[block.event] != address)
		block.event++;
	qemu_plugin_register_vcpu_tb_exec_cb(tb, execute_kernel, 0, block.data);
}

static struct header *map_file(const char *path)
{
	int file = open(path, O_RDWR | O_CLOEXEC);
	void *start = MAP_FAILED;
	struct stat status;

	if (file >= 0 && !fstat(file, &status))
		start = mmap(NULL, status.st_size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
	if (start == MAP_FAILED)
		perror(path);
	if (file >= 0)
		close(file);
	return start == MAP_FAILED ? NULL : start;
}

int qemu_plugin_install(uint64_t id, const void *info, int argc, char **argv)
{
	struct slot *slots;

	if (argc != 1 || strncmp(argv[0], "counts=", strlen("counts="))) {
		fputs("usage: -plugin count.so,counts=FILE\n", stderr);
		return -1;
	}
	header = map_file(argv[0] + strlen("counts="));
	if (!header)
		return -1;
	cpus = aligned_alloc(_Alignof(struct cpu), header->nr_cpus * sizeof(*cpus));
	if (!cpus)
		return -1;
	slots = (struct slot *)&header->addresses[header->nr_functions];
	for (uint64_t i = 0; i < header->nr_cpus; i++)
		cpus[i] = (struct cpu){ &slots[i * (FIRST_FUNCTION + header->nr_functions)] };
	qemu_plugin_register_vcpu_tb_trans_cb(id, translate);
	qemu_plugin_register_vcpu_resume_cb(id, resume);
	return 0;
}
