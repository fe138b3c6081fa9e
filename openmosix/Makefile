# SPDX-License-Identifier: GPL-2.0-only

obj-y += openmosix_main.o openmosix_trace.o openmosix_kind.o

# The procedural macros run on the build host. "make prepare" has built the libraries in rust/host.
macros := libopenmosix_macros.so
macros-libs := proc_macro2 quote syn
targets += $(macros)

quiet_cmd_openmosix_macros = $(RUSTC_OR_CLIPPY_QUIET) P $@
      cmd_openmosix_macros = \
	$(RUSTC_OR_CLIPPY) $(rust_common_flags) $(HOSTRUSTFLAGS) \
		-Clinker-flavor=gcc -Clinker=$(HOSTCC) \
		-Clink-args='$(call escsq,$(KBUILD_PROCMACROLDFLAGS))' \
		--crate-type proc-macro --crate-name openmosix_macros \
		-L$(objtree)/rust/host $(addprefix --extern ,proc_macro $(macros-libs)) \
		--out-dir $(obj) --emit=dep-info=$(depfile) --emit=link=$@ $<

$(obj)/$(macros): $(src)/macros/lib.rs $(macros-libs:%=$(objtree)/rust/host/lib%.rlib) FORCE
	+$(call if_changed_dep,openmosix_macros)

RUSTFLAGS_openmosix_main.o += --extern openmosix_macros=$(obj)/$(macros)
$(addprefix $(obj)/openmosix_main., o s ll rsi): $(obj)/$(macros)
