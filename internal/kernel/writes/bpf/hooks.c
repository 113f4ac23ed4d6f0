// Programs that report the changes of files on ext4 to the agent. They change nothing.

#include <linux/bpf.h>
#include <bpf/bpf_helpers.h>
#include <bpf/bpf_core_read.h>

char __license[] SEC("license") = "GPL";

// The kernel's structures, as far as the programs read them. The loader finds each field in the running kernel.
#pragma clang attribute push(__attribute__((preserve_access_index)), apply_to = record)
struct super_block { __u32 s_dev; };
typedef struct { int counter; } atomic_t;
struct inode { struct super_block *i_sb; struct address_space *i_mapping; unsigned long i_ino; long long i_size; };
struct address_space { struct inode *host; atomic_t i_mmap_writable; };
struct folio { unsigned long index, _flags_1; };
struct iomap_iter { struct inode *inode; long long pos; __u64 len; unsigned flags; };
#pragma clang attribute pop

enum pageflags { PG_head };

#define IOMAP_WRITE (1 << 0)
#define IOMAP_DIRECT (1 << 4)
#define PAGE 4096
#define TO_THE_END (1ULL << 62)

// As in writes.go.
enum { INODE = 1, WRITTEN, DIRECT, DIRTIED, FAULTED, CUT, CLEARED, MAPPED = 1 << 8 };

struct event {
	__u64 inode, offset, length;
	__u32 device, kind;
};

const struct event *unused __attribute__((unused)); // gives bpf2go the type

struct {
	__uint(type, BPF_MAP_TYPE_RINGBUF);
	__uint(max_entries, 2 << 20);
} events SEC(".maps");

#define BITS 24
// A bit for each hash of a file that the agent follows. The agent ignores the events of other files.
__u32 followed[(1 << BITS) / 32];
__u64 lost; // counts the events for which the ring had no room

static __always_inline int tell(const struct inode *inode, __u32 kind, __u64 offset, __u64 length)
{
	struct event e = {BPF_CORE_READ(inode, i_ino), offset, length, BPF_CORE_READ(inode, i_sb, s_dev), kind};
	__u64 hash = (e.inode ^ (__u64)e.device << 32) * 0x9e3779b97f4a7c15ULL >> (64 - BITS);
	if (!(followed[hash / 32] >> hash % 32 & 1))
		return 0;
	if (BPF_CORE_READ(inode, i_mapping, i_mmap_writable.counter) > 0)
		e.kind |= MAPPED;
	else if (kind == FAULTED)
		return 0;
	if (bpf_ringbuf_output(&events, &e, sizeof(e), BPF_RB_NO_WAKEUP))
		__sync_fetch_and_add(&lost, 1);
	return 0;
}

// At the end of a write into the page cache.
SEC("raw_tp")
int shoal_written(__u64 *args)
{
	return tell((void *)args[0], WRITTEN, args[1], (__u32)args[2]);
}

// Before the parts of a write that passes the page cache by.
SEC("raw_tp")
int shoal_direct(__u64 *args)
{
	const struct iomap_iter *iter = (void *)args[0];
	if (~BPF_CORE_READ(iter, flags) & (IOMAP_WRITE | IOMAP_DIRECT))
		return 0;
	return tell(BPF_CORE_READ(iter, inode), DIRECT, BPF_CORE_READ(iter, pos), BPF_CORE_READ(iter, len));
}

// When a clean folio gets dirty, also through a memory map.
SEC("raw_tp")
int shoal_dirtied(__u64 *args)
{
	const struct folio *folio = (void *)args[0];
	const struct address_space *mapping = (void *)args[1];
	unsigned long flags = 0;
	__u64 length = PAGE;
	bpf_probe_read_kernel(&flags, sizeof(flags), folio);
	if (flags >> bpf_core_enum_value(enum pageflags, PG_head) & 1)
		length = bpf_core_field_exists(folio->_flags_1) ? (__u64)PAGE << (BPF_CORE_READ(folio, _flags_1) & 0x1f) : TO_THE_END;
	return tell(BPF_CORE_READ(mapping, host), DIRTIED, BPF_CORE_READ(folio, index) * PAGE, length);
}

// After a file was made shorter.
SEC("raw_tp")
int shoal_cut(__u64 *args)
{
	const struct inode *inode = (void *)args[0];
	return tell(inode, CUT, BPF_CORE_READ(inode, i_size), TO_THE_END);
}

// When an inode's number becomes free for another file.
SEC("raw_tp")
int shoal_freed(__u64 *args)
{
	return tell((void *)args[0], CUT, 0, TO_THE_END);
}

// Before a part of a file becomes zeros.
SEC("raw_tp")
int shoal_cleared(__u64 *args)
{
	return tell((void *)args[0], CLEARED, args[1], args[2]);
}

// Before all that follows an offset is moved.
SEC("raw_tp")
int shoal_shifted(__u64 *args)
{
	return tell((void *)args[0], CLEARED, args[1], TO_THE_END);
}

// Before a page is put into a memory map.
SEC("raw_tp")
int shoal_faulted(__u64 *args)
{
	const struct address_space *mapping = (void *)args[0];
	return tell(BPF_CORE_READ(mapping, host), FAULTED, 0, 0);
}

// After most changes of an inode, or of the names in a directory.
SEC("raw_tp")
int shoal_inode(__u64 *args)
{
	return tell((void *)args[0], INODE, 0, 0);
}

// Before the other changes: those of extended attributes and flags.
SEC("raw_tp")
int shoal_journal(__u64 *args)
{
	return tell((void *)args[0], INODE, 0, 0);
}
