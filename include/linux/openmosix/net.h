/* SPDX-License-Identifier: GPL-2.0-only */
/*
 * The sockets of the transport: their state, their encryption, and pages in transit.
 */
#ifndef _LINUX_OPENMOSIX_NET_H
#define _LINUX_OPENMOSIX_NET_H

#include <linux/types.h>

struct kvec;
struct page;
struct sock;
struct socket;

/* net/openmosix/socket.c */
bool openmosix_is_local_address(const u8 *bytes);
void openmosix_any_address(u8 *out);
void openmosix_sk_watch(struct sock *sk, void *watch, void (*on_data)(struct sock *sk),
			void (*on_space)(struct sock *sk));
void openmosix_sk_take_ipv4(struct sock *sk);
void openmosix_sk_write_lock(struct sock *sk, bool forget);
void openmosix_sk_write_unlock(struct sock *sk);
void *openmosix_sk_read_lock(struct sock *sk);
void openmosix_sk_read_unlock(struct sock *sk);
int openmosix_sk_state(struct sock *sk);
int openmosix_sk_error(struct sock *sk);
bool openmosix_sk_connected(struct sock *sk);
bool openmosix_sk_was_closed(struct sock *sk);
bool openmosix_sk_has_data(struct sock *sk);
bool openmosix_sk_has_space(struct sock *sk);
void openmosix_sk_set_rto_max(struct sock *sk, unsigned int ms);
void openmosix_sk_defer_accept(struct sock *sk, u8 answers);
unsigned int openmosix_sk_silence_ms(struct sock *sk);
void openmosix_leave_error(unsigned int fd, int error, bool any);

/* net/openmosix/records.c */
int openmosix_sk_encrypt(struct sock *sk, const u8 *send, const u8 *receive, bool chacha);
u64 openmosix_time_cipher(bool chacha);

/* net/openmosix/pages.c */
size_t openmosix_hold_parts(struct page **pages, size_t most, const struct kvec *parts,
			    size_t count);
long openmosix_send_pages(struct socket *sock, struct page *const *pages, size_t nr, size_t done);
long openmosix_recv_pages(struct socket *sock, struct page *const *pages, size_t nr, size_t done);
long openmosix_recv_nothing(struct socket *sock, size_t len);

#endif /* _LINUX_OPENMOSIX_NET_H */
