// SPDX-License-Identifier: GPL-2.0-only
/*
 * A plugin for Bochs 3.0: a PCI bus with two virtio block devices. The lab kernel supports no
 * other disk and no initramfs, and Bochs has no virtio.
 *
 * $BOCHS_VDA and $BOCHS_VDB name the images. Writes to the first are discarded at exit. Bochs's
 * own PCI bus must be off. A request completes within the write that announces it.
 */
#include <dlfcn.h>
#include <err.h>
#include <fcntl.h>
#include <linux/pci_regs.h>
#include <linux/virtio_blk.h>
#include <linux/virtio_pci.h>
#include <linux/virtio_ring.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* Debian ships no headers of Bochs, so these declarations name its C++ methods by their symbols. */
typedef uint32_t port_reader(void *object, uint32_t port, unsigned int len);
typedef void port_writer(void *object, uint32_t port, uint32_t value, unsigned int len);
typedef void pic_method(void *pic, unsigned int irq);

extern char bx_devices[];
bool add_reader(void *devices, void *object, port_reader *reader, uint32_t first, uint32_t last,
		const char *name, uint8_t lengths)
	asm("_ZN12bx_devices_c30register_io_read_handler_rangeEPvPFjS0_jjEjjPKch");
bool add_writer(void *devices, void *object, port_writer *writer, uint32_t first, uint32_t last,
		const char *name, uint8_t lengths)
	asm("_ZN12bx_devices_c31register_io_write_handler_rangeEPvPFvS0_jjjEjjPKch");
void read_page(uint64_t address, unsigned int len, void *to)
	asm("_ZN8BX_MEM_C19dmaReadPhysicalPageEmjPh");
void write_page(uint64_t address, unsigned int len, void *from)
	asm("_ZN8BX_MEM_C20dmaWritePhysicalPageEmjPh");
void flush_code_caches(void) asm("_Z12flushICachesv");
void pluginRegisterDeviceDevmodel(void *plugin, uint16_t type, void *device, const char *name);

enum { PLUGIN_INIT = 1, PLUGIN_PROBE = 2, PLUGTYPE_OPTIONAL = 4, ANY_LENGTH = 1 | 2 | 4 };
enum { PCI_ADDRESS = 0xcf8, PCI_DATA = 0xcfc, FIRST_PORT = 0xc000, FIRST_IRQ = 10 };
enum { FIRST_SLOT = 8 };	/* The BIOS routes the interrupts of lower slots through a PIIX. */
enum { DISKS = 2, PORTS = 256, QUEUE = 128, SECTOR = 512, PAGE = 4096 };

/* The I/O ports of a disk. */
struct registers {
	struct virtio_pci_common_cfg common;
	uint32_t notify, isr;
	struct virtio_blk_config block;
};

static struct disk {
	union {
		struct registers regs;
		uint8_t ports[PORTS];
	};
	uint8_t config[PCI_CFG_SPACE_SIZE];
	uint8_t *image;
	uint16_t served;	/* the number of completed requests */
} disks[DISKS];

static uint32_t pci_address;
static void *pic;
static pic_method *raise_irq, *lower_irq;

/* Copy to or from the machine's memory, with read_page() or write_page(). */
static void dma(typeof(read_page) copy, uint64_t address, void *data, size_t len)
{
	while (len) {
		size_t part = PAGE - address % PAGE < len ? PAGE - address % PAGE : len;

		copy(address, part, data);
		address += part;
		data += part;
		len -= part;
	}
}

/* Execute a chain of descriptors: a header, the data, and the status. Return the bytes written. */
static uint32_t execute(struct disk *disk, const struct vring_desc *table, uint16_t head)
{
	const struct vring_desc *part = &table[head % QUEUE];
	uint64_t offset, size = disk->regs.block.capacity * SECTOR;
	struct virtio_blk_outhdr header;
	uint8_t status = VIRTIO_BLK_S_OK;
	uint32_t written = 0;

	dma(read_page, part->addr, &header, sizeof(header));
	offset = header.sector * SECTOR;
	while ((part = &table[part->next % QUEUE])->flags & VRING_DESC_F_NEXT) {
		if (offset > size || part->len > size - offset) {
			status = VIRTIO_BLK_S_IOERR;
		} else if (header.type == VIRTIO_BLK_T_IN) {
			dma(write_page, part->addr, disk->image + offset, part->len);
			written += part->len;
		} else if (header.type == VIRTIO_BLK_T_OUT) {
			dma(read_page, part->addr, disk->image + offset, part->len);
		} else {
			status = VIRTIO_BLK_S_UNSUPP;
		}
		offset += part->len;
	}
	dma(write_page, part->addr, &status, sizeof(status));
	return written + sizeof(status);
}

/* Complete all queued requests. The machine has no memory above 4 GiB. */
static void serve(struct disk *disk)
{
	const struct virtio_pci_common_cfg *common = &disk->regs.common;
	struct { uint16_t flags, idx, ring[QUEUE]; } available;
	struct vring_desc table[QUEUE];

	/* Bochs can miss a patch of the kernel's code, and would then jump into freed init text. */
	if (!disk->served)
		flush_code_caches();
	dma(read_page, common->queue_avail_lo, &available, sizeof(available));
	dma(read_page, common->queue_desc_lo, table, sizeof(table));
	for (; disk->served != available.idx; disk->served++) {
		uint16_t slot = disk->served % QUEUE, head = available.ring[slot];
		struct vring_used_elem used = { head, execute(disk, table, head) };

		dma(write_page, common->queue_used_lo + offsetof(struct vring_used, ring[slot]),
		    &used, sizeof(used));
	}
	dma(write_page, common->queue_used_lo + offsetof(struct vring_used, idx), &disk->served,
	    sizeof(disk->served));
	disk->regs.isr = 1;
	raise_irq(pic, disk->config[PCI_INTERRUPT_LINE]);
}

static uint32_t read_disk(void *object, uint32_t port, unsigned int len)
{
	const uint64_t features = 1ULL << VIRTIO_F_VERSION_1 | 1 << VIRTIO_BLK_F_SEG_MAX;
	struct disk *disk = object;
	uint32_t word = disk->regs.common.device_feature_select, value = 0;

	disk->regs.common.device_feature = word < 2 ? features >> 32 * word : 0;
	memcpy(&value, disk->ports + port % PORTS, len);
	if (port % PORTS == offsetof(struct registers, isr)) {
		disk->regs.isr = 0;
		lower_irq(pic, disk->config[PCI_INTERRUPT_LINE]);
	}
	return value;
}

static void write_disk(void *object, uint32_t port, uint32_t value, unsigned int len)
{
	struct disk *disk = object;

	if (port % PORTS == offsetof(struct registers, notify))
		serve(disk);
	else if (port % PORTS + len <= sizeof(disk->regs.common))
		memcpy(disk->ports + port % PORTS, &value, len);
}

/* Return the disk that the PCI address selects, or NULL. */
static struct disk *selected(void)
{
	uint16_t function = (pci_address >> 8) - FIRST_SLOT * 8;

	return function % 8 || function / 8 >= DISKS ? NULL : &disks[function / 8];
}

static uint32_t read_pci(void *, uint32_t port, unsigned int len)
{
	uint32_t value = -1;

	if (port < PCI_DATA)
		return pci_address;
	if (selected())
		memcpy(&value, selected()->config + (pci_address & 0xfc) + port % 4, len);
	return value;
}

/* The ports are fixed: a write to the base address can only ask for their number. */
static void write_pci(void *, uint32_t port, uint32_t value, unsigned int len)
{
	if (port == PCI_ADDRESS && len == sizeof(pci_address)) {
		pci_address = value;
	} else if (port == PCI_DATA && selected() && (pci_address & 0xfc) == PCI_BASE_ADDRESS_0) {
		value = value == -1U ? -PORTS : FIRST_PORT + (selected() - disks) * PORTS;
		value |= PCI_BASE_ADDRESS_SPACE_IO;
		memcpy(selected()->config + PCI_BASE_ADDRESS_0, &value, sizeof(value));
	}
}

/* Prepend a capability that locates a member of struct registers. */
#define add_capability(disk, type, member)						\
	add_range(disk, type, offsetof(struct registers, member), sizeof((disk)->regs.member))

static void add_range(struct disk *disk, uint8_t type, uint32_t offset, uint32_t length)
{
	struct virtio_pci_notify_cap entry = { .cap = {
		.cap_vndr = PCI_CAP_ID_VNDR, .cap_next = disk->config[PCI_CAPABILITY_LIST],
		.cap_len = sizeof(entry), .cfg_type = type, .offset = offset, .length = length,
	} };
	uint8_t place = PCI_STD_HEADER_SIZEOF + type * sizeof(entry);

	memcpy(disk->config + place, &entry, sizeof(entry));
	disk->config[PCI_CAPABILITY_LIST] = place;
}

static void add_disk(int number, const char *variable, bool keeps_writes)
{
	struct disk *disk = &disks[number];
	uint32_t port = FIRST_PORT + number * PORTS;
	const uint32_t header[] = {
		[PCI_VENDOR_ID / 4] = 0x1af4 | (0x1040 + VIRTIO_ID_BLOCK) << 16,
		[PCI_COMMAND / 4] = PCI_COMMAND_IO | PCI_COMMAND_MASTER | PCI_STATUS_CAP_LIST << 16,
		[PCI_CLASS_REVISION / 4] = 0x01800001,	/* other mass storage, revision 1 */
		[PCI_BASE_ADDRESS_0 / 4] = port | PCI_BASE_ADDRESS_SPACE_IO,
		[PCI_INTERRUPT_LINE / 4] = (FIRST_IRQ + number) | 1 << 8,	/* pin A */
	};
	int fd = open(getenv(variable) ?: "", keeps_writes ? O_RDWR : O_RDONLY);
	off_t size = lseek(fd, 0, SEEK_END);

	disk->image = mmap(NULL, size, PROT_READ | PROT_WRITE,
			   keeps_writes ? MAP_SHARED : MAP_PRIVATE | MAP_NORESERVE, fd, 0);
	if (disk->image == MAP_FAILED)
		errx(1, "cannot map the image in $%s", variable);
	close(fd);
	disk->regs.common.num_queues = 1;
	disk->regs.common.queue_size = QUEUE;
	disk->regs.block.capacity = size / SECTOR;
	disk->regs.block.seg_max = QUEUE - 2;
	memcpy(disk->config, header, sizeof(header));
	add_capability(disk, VIRTIO_PCI_CAP_COMMON_CFG, common);
	add_capability(disk, VIRTIO_PCI_CAP_NOTIFY_CFG, notify);
	add_capability(disk, VIRTIO_PCI_CAP_ISR_CFG, isr);
	add_capability(disk, VIRTIO_PCI_CAP_DEVICE_CFG, block);
	add_reader(bx_devices, disk, read_disk, port, port + PORTS - 1, variable, ANY_LENGTH);
	add_writer(bx_devices, disk, write_disk, port, port + PORTS - 1, variable, ANY_LENGTH);
}

/* The interrupt controller is a plugin too, which Bochs loads after this one. */
static void *pic_symbol(const char *name)
{
	void *plugin = dlopen("libbx_pic.so.0", RTLD_LAZY | RTLD_NOLOAD);
	void *symbol = plugin ? dlsym(plugin, name) : NULL;

	if (!symbol)
		errx(1, "this Bochs lacks %s", name);
	return symbol;
}

static void init(void *device)
{
	pic = *(void **)pic_symbol("thePic");
	raise_irq = pic_symbol("_ZN8bx_pic_c9raise_irqEj");
	lower_irq = pic_symbol("_ZN8bx_pic_c9lower_irqEj");
	add_reader(bx_devices, device, read_pci, PCI_ADDRESS, PCI_DATA + 3, "PCI", ANY_LENGTH);
	add_writer(bx_devices, device, write_pci, PCI_ADDRESS, PCI_DATA + 3, "PCI", ANY_LENGTH);
	add_disk(0, "BOCHS_VDA", false);
	add_disk(1, "BOCHS_VDB", true);
}

static void ignore(void *)
{
}

int libdisks_plugin_entry(void *plugin, uint16_t type, uint8_t mode)
{
	/* The virtual methods of bx_devmodel_c, which begin with two destructors. */
	static void (*methods[])(void *) = { ignore, ignore, init, ignore, ignore, ignore, ignore };
	static void *device = methods;

	if (mode == PLUGIN_INIT)
		pluginRegisterDeviceDevmodel(plugin, type, &device, "disks");
	return mode == PLUGIN_PROBE ? PLUGTYPE_OPTIONAL : 0;
}
