// SPDX-License-Identifier: GPL-2.0-only
/*
 * Encryption of connections: records of TLS 1.3, as <net/tls.h> makes them, with
 * keys that the two nodes have agreed on by themselves.
 */
#include <crypto/aead.h>
#include <linux/openmosix/net.h>
#include <linux/socket.h>
#include <linux/string.h>
#include <net/sock.h>
#include <net/tcp.h>
#include <net/tls.h>

/* The fastest of so many records counts, which excludes interrupts and cold caches. */
#define TIMED_RECORDS	8

static int set_key(struct sock *sk, int direction, const u8 *secret, bool chacha)
{
	union tls_crypto_context key = { };
	struct tls12_crypto_info_aes_gcm_128 *aes = &key.aes_gcm_128;
	int ret;

	key.info.version = TLS_1_3_VERSION;
	if (chacha) {
		/* Each key serves one direction of one connection, so the nonce may start at zero. */
		key.info.cipher_type = TLS_CIPHER_CHACHA20_POLY1305;
		memcpy(key.chacha20_poly1305.key, secret, sizeof(key.chacha20_poly1305.key));
	} else {
		key.info.cipher_type = TLS_CIPHER_AES_GCM_128;
		memcpy(aes->key, secret, sizeof(aes->key));
		memcpy(aes->salt, secret + sizeof(aes->key), sizeof(aes->salt));
		memcpy(aes->iv, secret + sizeof(aes->key) + sizeof(aes->salt), sizeof(aes->iv));
	}
	ret = sk->sk_prot->setsockopt(sk, SOL_TLS, direction, KERNEL_SOCKPTR(&key),
				      chacha ? sizeof(key.chacha20_poly1305) : sizeof(*aes));
	memzero_explicit(&key, sizeof(key));
	return ret;
}

/**
 * openmosix_sk_encrypt - encrypt what follows on a connection, in both directions
 * @sk: a connected socket with a watch: TLS calls the call-backs that it finds
 * @send: 32 secret bytes that the other end receives with
 * @receive: those that the other end sends with
 * @chacha: use ChaCha20-Poly1305, not AES-128-GCM, whose key, salt and nonce are the first 28 bytes
 */
int openmosix_sk_encrypt(struct sock *sk, const u8 *send, const u8 *receive, bool chacha)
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
	ret = ret ?: set_key(sk, TLS_TX, send, chacha);
	ret = ret ?: set_key(sk, TLS_RX, receive, chacha);
	/* Without padding, records are decrypted right into the pages where they stay. */
	return ret ?: sk->sk_prot->setsockopt(sk, SOL_TLS, TLS_RX_EXPECT_NO_PAD,
					      KERNEL_SOCKPTR(&no_pad), sizeof(no_pad));
}

static u64 time_records(struct aead_request *request, u8 *buffer, size_t size)
{
	u64 best = U64_MAX;
	struct scatterlist list;
	DECLARE_CRYPTO_WAIT(wait);

	/* The nonce is in the buffer, because an asynchronous driver cannot read the stack. */
	sg_init_one(&list, buffer, TLS_MAX_PAYLOAD_SIZE + TLS_TAG_SIZE);
	aead_request_set_callback(request, CRYPTO_TFM_REQ_MAY_BACKLOG, crypto_req_done, &wait);
	aead_request_set_ad(request, 0);
	for (int i = 0; i < TIMED_RECORDS; i++) {
		u64 start = ktime_get_ns();

		aead_request_set_crypt(request, &list, &list, TLS_MAX_PAYLOAD_SIZE,
				       buffer + size - TLS_MAX_IV_SIZE);
		if (crypto_wait_req(crypto_aead_encrypt(request), &wait))
			return 0;
		best = min(best, ktime_get_ns() - start);
	}
	return best;
}

/**
 * openmosix_time_cipher - measure the encryption of one full record
 * @chacha: as for openmosix_sk_encrypt()
 *
 * Return: nanoseconds, or 0 if the cipher is unavailable or the clock is too coarse.
 */
u64 openmosix_time_cipher(bool chacha)
{
	const size_t size = TLS_MAX_PAYLOAD_SIZE + TLS_TAG_SIZE + TLS_MAX_IV_SIZE;
	struct crypto_aead *cipher = crypto_alloc_aead(chacha ? "rfc7539(chacha20,poly1305)" :
								"gcm(aes)", 0, 0);
	struct aead_request *request;
	u8 *buffer;
	u64 ns = 0;

	if (IS_ERR(cipher))
		return 0;
	buffer = kzalloc(size, GFP_KERNEL);
	request = aead_request_alloc(cipher, GFP_KERNEL);
	if (buffer && request &&
	    !crypto_aead_setkey(cipher, buffer, chacha ? TLS_CIPHER_CHACHA20_POLY1305_KEY_SIZE :
							 TLS_CIPHER_AES_GCM_128_KEY_SIZE))
		ns = time_records(request, buffer, size);
	aead_request_free(request);
	kfree(buffer);
	crypto_free_aead(cipher);
	return ns;
}
