# SPDX-License-Identifier: GPL-2.0-only
# shellcheck shell=bash
#
# A mock PC and mock kernel packages for tests/deb/boot. The firmware variables, sysfs, grub-probe and
# the initramfs are mocks; apt, debconf, mokutil, sbsign, depmod and update-grub are Debian's.

GLOBAL_GUID=8be4df61-93ca-11d2-aa0d-00e098032b8c SHIM_GUID=605dab50-e046-4300-abb6-3dd810dd8b23
export EFIVARFS_PATH=/sys/firmware/efi/efivars/

# Needs a private mount namespace.
mock_pc() {
	mount -t tmpfs mock /sys || return 1
	# linux-check-removal and GRUB's hooks do nothing if they detect a chroot or a container.
	mount -t tmpfs mock /proc/1 || return 1
	rm -f /usr/bin/systemd-detect-virt
	mkdir -p /sys/{module,block,class/net} /boot/grub
	cat >/usr/sbin/grub-probe <<-'END'
		#!/bin/sh
		case $* in
		*target=device*) echo /dev/sda1 ;;
		*target=fs_uuid*) echo 0123-4567 ;;
		*target=fs*) echo ext2 ;;
		esac
	END
	grub-editenv /boot/grub/grubenv create
	echo GRUB_DEFAULT=0 >/etc/default/grub
	# The other generators are slow, and write no Linux entries.
	find /etc/grub.d -type f ! -name 10_linux -exec chmod -x {} +
	add_other_kernel 6.12.0-amd64
}

add_other_kernel() { # RELEASE
	echo kernel | tee "/boot/vmlinuz-$1" >"/boot/initrd.img-$1"
	update-grub
}

set_firmware() { # bios | off | on | unreadable
	rm -rf /sys/firmware
	[ "$1" != bios ] || return 0
	mkdir -p "$EFIVARFS_PATH" /sys/firmware/efi/mok-variables
	[ "$1" != unreadable ] || { rmdir "$EFIVARFS_PATH" && return; }
	printf '\6\0\0\0\0' >"$EFIVARFS_PATH/SetupMode-$GLOBAL_GUID"
	printf '\6\0\0\0%b' "\\0$([ "$1" = on ] && echo 1)" >"$EFIVARFS_PATH/SecureBoot-$GLOBAL_GUID"
}

# Consumes the enrollment request, as MokManager does at boot.
answer_enrollment() { # yes | no
	local request=$EFIVARFS_PATH/MokNew-$SHIM_GUID
	[ "$1" = no ] || tail -c +5 "$request" >/sys/firmware/efi/mok-variables/MokListRT || return 1
	rm "$request" "$EFIVARFS_PATH/MokAuth-$SHIM_GUID"
}

# Loads MODULE, and binds it to a device with ALIAS if one is given.
load_module() { # MODULE [ALIAS]
	mkdir -p "/sys/module/$1/drivers/pci:$1" "/sys/devices/$1"
	echo live >"/sys/module/$1/initstate"
	echo 0 >"/sys/module/$1/refcnt"
	[ $# = 2 ] || return 0
	echo "$2" >"/sys/devices/$1/modalias"
	ln -s "/sys/devices/$1" "/sys/module/$1/drivers/pci:$1/device"
}
add_card() { # MODULE ALIAS STATE
	load_module "$1" "$2"
	mkdir -p "/sys/devices/$1/net/$1"
	echo "$3" >"/sys/devices/$1/net/$1/operstate"
	ln -s "/sys/devices/$1" "/sys/devices/$1/net/$1/device"
	ln -s "/sys/devices/$1/net/$1" /sys/class/net
}
add_disk() { # MODULE ALIAS
	load_module "$1" "$2"
	mkdir -p "/sys/devices/$1/block/$1"
	echo 0 >"/sys/devices/$1/block/$1/removable"
	ln -s "/sys/devices/$1/block/$1" /sys/block
}
unload_module() { rm -rf /sys/{module,devices,block,class/net}/"$1"; }

# Runs a command for which Perl's uname() reports RELEASE.
running() { # RELEASE COMMAND…
	# shellcheck disable=SC2016
	printf 'use POSIX (); no warnings; *POSIX::uname = sub { ("Linux", "", "%s") }; 1;\n' "$1" >/srv/MockUname.pm
	PERL5OPT='-I/srv -MMockUname' "${@:2}"
}

# Runs a command whose debconf questions are answered with ANSWER.
answering() { # ANSWER COMMAND…
	cat >/srv/editor <<-'END'
		#!/bin/sh
		cat "$1" >>/srv/asked
		sed -i "/^#/! s/=\".*/=\"$ANSWER\"/" "$1"
	END
	chmod +x /srv/editor
	: >/srv/asked
	ANSWER=$1 DEBIAN_FRONTEND=editor EDITOR=/srv/editor "${@:2}"
}

# Writes to ROOT what the kernel's builddeb would. The image is some EFI program, followed by VERSION.
mock_kernel() { # ROOT RELEASE VERSION
	local modules=$1/lib/modules/$2
	mkdir -p "$1/boot" "$modules"
	{ cat /usr/lib/shim/fbx64.efi && echo "mock version $3"; } >"$1/boot/vmlinuz-$2"
	echo CONFIG_OPENMOSIX=y >"$1/boot/config-$2"
	printf 'kernel/drivers/%s.ko\n' ahci e1000e >"$modules/modules.builtin"
	printf '%s\0' ahci.alias=pci:sata e1000e.alias=pci:ethernet >"$modules/modules.builtin.modinfo"
	touch "$modules"/modules.{order,dep}
}

# Builds a package from ROOT that has no maintainer scripts.
plain_package() { # ROOT FOLDER NAME VERSION [FIELD…]
	mkdir -p "$1/DEBIAN"
	printf '%s\n' "Package: $3" "Version: $4" 'Architecture: amd64' 'Maintainer: mock <mock@example.org>' \
		'Description: mock' "${@:5}" >"$1/DEBIAN/control"
	dpkg-deb --build "$1" "$2" && rm -r "$1"
}

# Installs an initramfs generator, which fails while /srv/disk-full exists.
mock_initramfs_tool() {
	local hooks=/srv/root/etc/kernel
	mkdir -p $hooks/post{inst,rm}.d
	cat >$hooks/postinst.d/initramfs <<-'END'
		#!/bin/sh
		[ ! -e /srv/disk-full ] && ls -R "/usr/lib/modules/$1" >"/boot/initrd.img-$1"
	END
	cat >$hooks/postrm.d/initramfs <<-'END'
		#!/bin/sh
		rm -f "/boot/initrd.img-$1"
	END
	chmod +x $hooks/*/*
	plain_package /srv/root /srv/initramfs.deb mock-initramfs 1 'Provides: linux-initramfs-tool, gcc, make, libelf1' &&
		dpkg -i /srv/initramfs.deb
}

# Builds the repository /srv/VERSION: the real packaging around a mock kernel and empty tools.
mock_repository() { # VERSION RELEASE
	local folder=/srv/$1 part
	mkdir "$folder"
	for part in linux-image linux-headers openmosix-boot openmosix; do
		mkdir /srv/root
		case $part in
		linux-image) mock_kernel /srv/root "$2" "$1" ;;
		linux-headers) install -D /usr/bin/true "/srv/root/usr/src/linux-headers-$2/scripts/basic/fixdep" ;;
		esac
		/srv/checkout/scripts/deb-pack /srv/root $part "$1" "$2" "$folder" || return 1
	done
	plain_package /srv/root "$folder/mock-tools.deb" openmosix-tools "$1" &&
		(cd "$folder" && apt-ftparchive packages . >Packages)
}
