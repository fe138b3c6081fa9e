// SPDX-License-Identifier: GPL-2.0-only
/*
 * The state of a socket that a checkpoint needs, and that no system call reads or sets.
 */
#include <linux/file.h>
#include <linux/ipv6.h>
#include <linux/openmosix/checkpoint.h>
#include <linux/pid_namespace.h>
#include <linux/pidfs.h>
#include <linux/udp.h>
#include <net/af_unix.h>
#include <net/sock_reuseport.h>

static struct sock *sock_of(struct fd file)
{
	struct socket *socket = fd_empty(file) ? NULL : sock_from_file(fd_file(file));

	return socket ? socket->sk : NULL;
}

static bool has_selector(struct sock *sk)
{
	struct sock_reuseport *group;

	guard(rcu)();
	group = rcu_dereference(sk->sk_reuseport_cb);
	return group && rcu_access_pointer(group->prog);
}

/* A peek at an offset returns an empty message only once, and nothing returns a corked datagram. */
static bool has_hidden_data(struct sock *sk)
{
	struct sk_buff *skb;

	if (sk_is_udp(sk))
		return READ_ONCE(udp_sk(sk)->pending);
	if (!sk_is_unix(sk) || sk->sk_type == SOCK_STREAM || READ_ONCE(sk->sk_state) == TCP_LISTEN)
		return false;

	guard(spinlock_irqsave)(&sk->sk_receive_queue.lock);
	skb_queue_walk(&sk->sk_receive_queue, skb)
		if (!skb->len)
			return true;
	return false;
}

static bool has_peer_process(struct sock *sk)
{
	guard(spinlock)(&sk->sk_peer_lock);
	return sk->sk_peer_pid && pid_has_task(sk->sk_peer_pid, PIDTYPE_TGID);
}

/**
 * openmosix_hidden_state_get - describe a socket of the current task
 * @out: zeroed by the caller
 *
 * Return: 0 or -ENOTSOCK.
 */
int openmosix_hidden_state_get(u32 fd, struct openmosix_hidden_state *out)
{
	CLASS(fd, file)(fd);
	struct sock *sk = sock_of(file);

	if (!sk)
		return -ENOTSOCK;
	out->has_selector = has_selector(sk);
	out->has_hidden_data = has_hidden_data(sk);
	out->has_peer_process = has_peer_process(sk);
	if (sk_is_unix(sk)) {
		out->reports_queue = READ_ONCE(unix_sk(sk)->recvmsg_inq);
		out->keeps_rights = READ_ONCE(unix_sk(sk)->scm_rights_notrunc);
	}
	if (IS_ENABLED(CONFIG_IPV6) && sk->sk_family == AF_INET6) {
		const struct ipv6_pinfo *ipv6 = inet6_sk(sk);

		static_assert(sizeof(out->packet_info) == sizeof(ipv6->sticky_pktinfo));
		out->mtu = READ_ONCE(ipv6->frag_size);
		memcpy(out->packet_info, &ipv6->sticky_pktinfo, sizeof(out->packet_info));
	}
	return 0;
}

/**
 * openmosix_become_peer - make SO_PEERPIDFD of a Unix socket yield the current process
 *
 * A restart creates a socket before its processes, in a proxy with the id of the peer. The current
 * process must have that id and the same owner, so SO_PEERCRED stays as it is in its namespace. It
 * also needs the capability with which it could have chosen the id.
 *
 * Return: 0, -ENOTSOCK, -EPERM or -ENOMEM.
 */
int openmosix_become_peer(u32 fd)
{
	struct pid *own = task_tgid(current), *old;
	struct pid_namespace *ns = ns_of_pid(own);
	CLASS(fd, file)(fd);
	struct sock *sk = sock_of(file);
	int error;

	if (!sk || !sk_is_unix(sk))
		return -ENOTSOCK;
	if (!checkpoint_restore_ns_capable(ns->user_ns))
		return -EPERM;
	error = pidfs_register_pid(own);
	if (error)
		return error;

	scoped_guard(spinlock, &sk->sk_peer_lock) {
		old = sk->sk_peer_pid;
		if (ns_of_pid(old) != ns || pid_nr_ns(old, ns) != pid_nr_ns(own, ns) ||
		    !uid_eq(sk->sk_peer_cred->euid, current_euid()) ||
		    !gid_eq(sk->sk_peer_cred->egid, current_egid()))
			return -EPERM;
		sk->sk_peer_pid = get_pid(own);
	}
	put_pid(old);
	return 0;
}
