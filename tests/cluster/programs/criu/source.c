// SPDX-License-Identifier: GPL-2.0-only

void *nft_ctx_new(unsigned int flags) { return ""; }
void nft_ctx_free(void *context) {}
int nft_run_cmd_from_buffer(void *context, const char *command) { return 0; }
