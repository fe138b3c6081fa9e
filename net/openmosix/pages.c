// SPDX-License-Identifier: GPL-2.0-only
/*
 * Pages on their way through a socket: sent from where they lie, received where
 * they stay.
 *
 * TCP holds a page that was sent until the peer has it. What is written to the
 * page before that may travel in place of what was there. Memory of a process is
 * sent only while it stands still, and nobody uses an image whose process has
 * gone on. Readers of a file may see early what is written to it meanwhile, and a
 * page that changes on its way to the file's node is sent once more.
 */
#include <linux/bvec.h>
#include <linux/mm.h>
#include <linux/net.h>
#include <linux/openmosix/net.h>
#include <linux/uio.h>

/* Pages that one call of TCP gets: their vectors lie on the stack. */
#define PAGES_AT_ONCE	64

struct part {
	struct bio_vec vec[PAGES_AT_ONCE];
	unsigned int nr;
	size_t len;
	bool last;
};

/* The next part of @nr pages of which @done bytes are done. */
static void next_part(struct part *part, struct page *const *pages, size_t nr, size_t done)
{
	size_t first = done >> PAGE_SHIFT, offset = offset_in_page(done);

	part->nr = min(nr - first, PAGES_AT_ONCE);
	part->len = part->nr * PAGE_SIZE - offset;
	part->last = first + part->nr == nr;
	for (unsigned int i = 0; i < part->nr; i++) {
		bvec_set_page(&part->vec[i], pages[first + i], PAGE_SIZE - offset, offset);
		offset = 0;
	}
}

/**
 * openmosix_hold_parts - hold the pages of which pieces of memory consist
 * @pages: room for @most pages; give back with openmosix_put_pages()
 * @parts: the pieces, which lie in memory that is always mapped
 * @count: how many
 *
 * Return: the number of pages; 0 if a piece is not made of whole ones, or there are more.
 */
size_t openmosix_hold_parts(struct page **pages, size_t most, const struct kvec *parts, size_t count)
{
	size_t nr = 0;

	for (size_t i = 0; i < count; i++) {
		if (offset_in_page(parts[i].iov_base) || offset_in_page(parts[i].iov_len))
			return 0;
		nr += parts[i].iov_len / PAGE_SIZE;
	}
	if (nr > most)
		return 0;
	for (size_t i = 0; i < count; i++) {
		for (size_t done = 0; done < parts[i].iov_len; done += PAGE_SIZE) {
			*pages = virt_to_page(parts[i].iov_base + done);
			get_page(*pages++);
		}
	}
	return nr;
}

/**
 * openmosix_send_pages - send pages from where they lie
 * @sock: a connected socket of TCP
 * @pages: the pages, held by the caller
 * @nr: how many
 * @done: bytes of them that were sent before, fewer than there are
 *
 * Never waits.
 *
 * Return: the number of bytes that were sent, or -errno.
 */
long openmosix_send_pages(struct socket *sock, struct page *const *pages, size_t nr, size_t done)
{
	struct msghdr msg = { .msg_flags = MSG_SPLICE_PAGES | MSG_DONTWAIT | MSG_NOSIGNAL };
	struct part part;

	next_part(&part, pages, nr, done);
	if (!part.last)
		msg.msg_flags |= MSG_MORE;
	iov_iter_bvec(&msg.msg_iter, ITER_SOURCE, part.vec, part.nr, part.len);
	return sock_sendmsg(sock, &msg);
}

/**
 * openmosix_recv_pages - receive into pages
 * @sock: a connected socket of TCP
 * @pages: the pages, held by the caller
 * @nr: how many
 * @done: bytes of them that are there already, fewer than there are
 *
 * Never waits.
 *
 * Return: the number of bytes that have come, 0 when none will ever come, or
 * -errno.
 */
long openmosix_recv_pages(struct socket *sock, struct page *const *pages, size_t nr, size_t done)
{
	struct msghdr msg = {};
	struct part part;

	next_part(&part, pages, nr, done);
	iov_iter_bvec(&msg.msg_iter, ITER_DEST, part.vec, part.nr, part.len);
	return sock_recvmsg(sock, &msg, MSG_DONTWAIT | MSG_NOSIGNAL);
}

/**
 * openmosix_recv_nothing - drop what comes
 * @sock: a connected socket of TCP
 * @len: how many bytes at most
 *
 * Return: as openmosix_recv_pages().
 */
long openmosix_recv_nothing(struct socket *sock, size_t len)
{
	/* Records are decrypted to some place. */
	u8 sink[512];
	struct kvec vec = { .iov_base = sink, .iov_len = min(len, sizeof(sink)) };
	struct msghdr msg = {};

	return kernel_recvmsg(sock, &msg, &vec, 1, vec.iov_len, MSG_DONTWAIT | MSG_NOSIGNAL);
}
