// SPDX-License-Identifier: GPL-2.0-only
/*
 * Encryption of connections: records of TLS 1.3, as <net/tls.h> makes them, with
 * keys that the two nodes have agreed on by themselves.
 */
#include <linux/openmosix_edge.h>
#include <linux/socket.h>
#include <linux/string.h>
#include <net/sock.h>
#include <net/tcp.h>
#include <net/tls.h>

static int set_key(struct sock *sk, int direction, const u8 *secret)
{
	struct tls12_crypto_info_aes_gcm_128 key = {
		.info = { .version = TLS_1_3_VERSION, .cipher_type = TLS_CIPHER_AES_GCM_128 },
	};
	int ret;

	memcpy(key.key, secret, sizeof(key.key));
	memcpy(key.salt, secret + sizeof(key.key), sizeof(key.salt));
	memcpy(key.iv, secret + sizeof(key.key) + sizeof(key.salt), sizeof(key.iv));
	ret = sk->sk_prot->setsockopt(sk, SOL_TLS, direction, KERNEL_SOCKPTR(&key), sizeof(key));
	memzero_explicit(&key, sizeof(key));
	return ret;
}

/**
 * openmosix_sk_encrypt - encrypt what follows on a connection, in both directions
 * @sk: a connected socket with a watch: TLS calls the call-backs that it finds
 * @send: 32 secret bytes that the other end receives with: key, salt and nonce are the first 28
 * @receive: those that the other end sends with
 */
int openmosix_sk_encrypt(struct sock *sk, const u8 *send, const u8 *receive)
{
	static struct lock_class_key tx_class;
	int no_pad = 1;
	int ret;

	lock_sock(sk);
	ret = tcp_set_ulp(sk, "tls");
	/* Page faults send on these sockets. Those of programs nest the other way: they may fault. */
	if (!ret)
		lockdep_set_class(&tls_get_ctx(sk)->tx_lock, &tx_class);
	release_sock(sk);
	ret = ret ?: set_key(sk, TLS_TX, send);
	ret = ret ?: set_key(sk, TLS_RX, receive);
	/* Without padding, records are decrypted right into the pages where they stay. */
	return ret ?: sk->sk_prot->setsockopt(sk, SOL_TLS, TLS_RX_EXPECT_NO_PAD,
					      KERNEL_SOCKPTR(&no_pad), sizeof(no_pad));
}
