// SPDX-License-Identifier: GPL-2.0-only
/*
 * The sockets of openMosix: their call-backs, and how their connections are.
 *
 * Rust reaches no field of a sock by itself: bindgen loses a member of
 * socket_lock_t, so that what it says about the fields behind is right only by
 * luck. openmosix/sys/socket.rs is built on these functions.
 */
#include <linux/inetdevice.h>
#include <linux/openmosix/net.h>
#include <net/addrconf.h>
#include <net/inet_connection_sock.h>
#include <net/inet_sock.h>
#include <net/ipv6.h>
#include <net/route.h>
#include <net/sock.h>
#include <net/tcp.h>

/**
 * openmosix_sk_watch - give a socket call-backs, and data for them
 * @sk: a new socket
 * @watch: the data
 * @on_data: something has arrived, or the connection has changed
 * @on_space: there is room to send again
 */
void openmosix_sk_watch(struct sock *sk, void *watch, void (*on_data)(struct sock *sk),
			void (*on_space)(struct sock *sk))
{
	/* Others know this node by an address that stays. */
	if (IS_ENABLED(CONFIG_IPV6) && sk->sk_family == AF_INET6)
		ip6_sock_set_addr_preferences(sk, IPV6_PREFER_SRC_PUBLIC);
	/* Page faults send, too, and the task's fragment may be in use then. */
	sk->sk_use_task_frag = false;
	/* Dirty pages of a file system may wait for this socket: it must not wait for them. */
	sk->sk_allocation = GFP_NOFS;
	write_lock_bh(&sk->sk_callback_lock);
	sk->sk_user_data = watch;
	sk->sk_data_ready = on_data;
	sk->sk_state_change = on_data;
	sk->sk_error_report = on_data;
	sk->sk_write_space = on_space;
	write_unlock_bh(&sk->sk_callback_lock);
}

/**
 * openmosix_sk_write_lock - lock the call-backs out
 * @sk: a socket with a watch
 * @forget: they find no data any more
 */
void openmosix_sk_write_lock(struct sock *sk, bool forget)
{
	write_lock_bh(&sk->sk_callback_lock);
	if (forget)
		sk->sk_user_data = NULL;
}

/** openmosix_sk_write_unlock - end openmosix_sk_write_lock() */
void openmosix_sk_write_unlock(struct sock *sk)
{
	write_unlock_bh(&sk->sk_callback_lock);
}

/** openmosix_sk_read_lock - the data of the call-backs, for use until unlocked */
void *openmosix_sk_read_lock(struct sock *sk)
{
	read_lock_bh(&sk->sk_callback_lock);
	return sk->sk_user_data;
}

/** openmosix_sk_read_unlock - end openmosix_sk_read_lock() */
void openmosix_sk_read_unlock(struct sock *sk)
{
	read_unlock_bh(&sk->sk_callback_lock);
}

/** openmosix_sk_take_ipv4 - let a listener on all addresses of IPv6 take callers by IPv4, too */
void openmosix_sk_take_ipv4(struct sock *sk)
{
	sk->sk_ipv6only = false;
}

/** openmosix_sk_state - the state of a connection: TCP_ESTABLISHED … */
int openmosix_sk_state(struct sock *sk)
{
	return inet_sk_state_load(sk);
}

/** openmosix_sk_error - the error that has ended a connection, as a positive number */
int openmosix_sk_error(struct sock *sk)
{
	return READ_ONCE(sk->sk_err);
}

/** openmosix_sk_connected - do both directions work, as far as is known? */
bool openmosix_sk_connected(struct sock *sk)
{
	return inet_sk_state_load(sk) == TCP_ESTABLISHED && !READ_ONCE(sk->sk_err) &&
	       !READ_ONCE(sk->sk_shutdown);
}

/** openmosix_sk_was_closed - has the other side closed the connection? */
bool openmosix_sk_was_closed(struct sock *sk)
{
	return sock_flag(sk, SOCK_DONE);
}

/** openmosix_sk_has_data - is there something to receive? Of an encrypted connection, a whole record */
bool openmosix_sk_has_data(struct sock *sk)
{
	if (inet_csk_has_ulp(sk))
		return sk_is_readable(sk);
	return !skb_queue_empty_lockless(&sk->sk_receive_queue);
}

/**
 * openmosix_sk_has_space - is there room to send?
 * @sk: a socket with a watch, whose on_space tells if there is none now
 *
 * As tcp_poll() asks: TCP calls ->sk_write_space() only while the bit is set.
 */
bool openmosix_sk_has_space(struct sock *sk)
{
	set_bit(SOCK_NOSPACE, &sk->sk_socket->flags);
	smp_mb__after_atomic();
	return sk_stream_is_writeable(sk);
}

/** openmosix_sk_set_rto_max - the most milliseconds until data is sent again */
void openmosix_sk_set_rto_max(struct sock *sk, unsigned int ms)
{
	WRITE_ONCE(inet_csk(sk)->icsk_rto_max, msecs_to_jiffies(ms));
}

/** openmosix_sk_defer_accept - tell of a caller that is silent after so many answers */
void openmosix_sk_defer_accept(struct sock *sk, u8 answers)
{
	WRITE_ONCE(inet_csk(sk)->icsk_accept_queue.rskq_defer_accept, answers);
}

/** openmosix_sk_silence_ms - milliseconds since the peer's kernel has answered */
unsigned int openmosix_sk_silence_ms(struct sock *sk)
{
	return jiffies_to_msecs(keepalive_time_elapsed(tcp_sk(sk)));
}

/**
 * openmosix_is_local_address - check whether an address belongs to this machine
 * @bytes: the 16 bytes of an IPv6 address, or of an IPv4-mapped one
 *
 * Context: any.
 */
bool openmosix_is_local_address(const u8 *bytes)
{
	struct in6_addr addr;

	memcpy(&addr, bytes, sizeof(addr));
	if (ipv6_addr_v4mapped(&addr))
		return inet_addr_type(&init_net, addr.s6_addr32[3]) == RTN_LOCAL;
	return IS_ENABLED(CONFIG_IPV6) && ipv6_chk_addr(&init_net, &addr, NULL, 0);
}

/* Count @addr in @seen, and let it replace @out with the same chance as each earlier one. */
static void consider(const struct in6_addr *addr, u32 *seen, u8 *out)
{
	if (!get_random_u32_below(++*seen))
		memcpy(out, addr, sizeof(*addr));
}

static void consider_ipv6(struct net_device *dev, u32 *seen, u8 *out)
{
#if IS_ENABLED(CONFIG_IPV6)
	const u32 unsuitable = IFA_F_TEMPORARY | IFA_F_TENTATIVE | IFA_F_DEPRECATED;
	struct inet6_dev *idev = __in6_dev_get(dev);
	struct inet6_ifaddr *ifa;

	if (!idev)
		return;
	list_for_each_entry_rcu(ifa, &idev->addr_list, if_list) {
		if (!ifa->scope && !(READ_ONCE(ifa->flags) & unsuitable))
			consider(&ifa->addr, seen, out);
	}
#endif
}

/**
 * openmosix_any_address - choose one of the addresses at which other machines may reach this one
 * @out: 16 bytes for an IPv6 address, or an IPv4-mapped one; unchanged if there is none
 *
 * Context: any.
 */
void openmosix_any_address(u8 *out)
{
	struct net_device *dev;
	u32 seen = 0;

	guard(rcu)();
	for_each_netdev_rcu(&init_net, dev) {
		struct in_device *in_dev = __in_dev_get_rcu(dev);
		const struct in_ifaddr *ifa;
		struct in6_addr mapped;

		if (!netif_running(dev) || !netif_carrier_ok(dev) || dev->flags & IFF_LOOPBACK)
			continue;
		consider_ipv6(dev, &seen, out);
		if (!in_dev)
			continue;
		in_dev_for_each_ifa_rcu(ifa, in_dev) {
			ipv6_addr_set_v4mapped(ifa->ifa_local, &mapped);
			if (READ_ONCE(ifa->ifa_scope) == RT_SCOPE_UNIVERSE)
				consider(&mapped, &seen, out);
		}
	}
}

/**
 * openmosix_leave_error - have the next call on a socket of the current task tell an error
 * @fd: its descriptor
 * @error: the error, as a positive number
 * @any: on any socket, as recvmmsg() does it; otherwise on one of TCP, which
 *	keeps what has ended a connection until a call has nothing else to return
 */
void openmosix_leave_error(unsigned int fd, int error, bool any)
{
	CLASS(fd, f)(fd);
	struct socket *sock = fd_empty(f) ? NULL : sock_from_file(fd_file(f));

	if (sock && (any || sk_is_tcp(sock->sk)))
		WRITE_ONCE(sock->sk->sk_err, error);
}
