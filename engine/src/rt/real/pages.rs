//! Keeps the memory that idle cores touch out of transparent huge pages.
//!
//! The allocator gives each thread blocks of its own for every size, of up to 4 MiB each. A core
//! that starts touches 1 MiB of them, scattered so that huge pages make 8 MiB of it. So a node
//! starts without huge pages. What it allocates later, such as its cache, gets them.

use std::ops::Range;
use std::{fs, ptr};

use rustix::mm::{Advice, madvise};
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// While this value lives, the process gets no new huge pages.
#[derive(Debug)]
pub struct SmallPages {
    huge_bytes: usize,
}

impl SmallPages {
    /// Call this before the cores start, and drop the result once they serve. `None` if the process
    /// gets no huge pages anyway.
    #[must_use]
    pub fn for_start() -> Option<Self> {
        if transparent_huge_pages_are_disabled().ok()? {
            return None;
        }
        let size = fs::read_to_string("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size").ok()?;
        let huge_bytes = size.trim().parse().ok().filter(|bytes| *bytes > 0)?;
        disable_transparent_huge_pages(true).ok()?;
        Some(Self { huge_bytes })
    }
}

impl Drop for SmallPages {
    fn drop(&mut self) {
        let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
        for mapping in maps.lines().filter_map(anonymous) {
            for start in sparse(mapping, self.huge_bytes) {
                // Otherwise the kernel would fill these ranges up to huge pages within minutes.
                // SAFETY: this advice changes no contents, and fails for memory that is not mapped.
                let _ = unsafe {
                    let start = ptr::without_provenance_mut(start);
                    madvise(start, self.huge_bytes, Advice::LinuxNoHugepage)
                };
            }
        }
        // The same call has worked before, and a failure would cost only speed.
        let _ = disable_transparent_huge_pages(false);
    }
}

/// The addresses in a line of `/proc/self/maps`, if they are private writable memory without a file.
fn anonymous(line: &str) -> Option<Range<usize>> {
    let mut fields = line.split_whitespace();
    let (start, end) = fields.next()?.split_once('-')?;
    let (access, inode) = (fields.next()?, fields.nth(2)?);
    let address = |hex| usize::from_str_radix(hex, 16).ok();
    (access == "rw-p" && inode == "0").then_some(address(start)?..address(end)?)
}

/// The starts of the would-be huge pages in `mapping` that are in use, but far from full.
fn sparse(mapping: Range<usize>, huge_bytes: usize) -> impl Iterator<Item = usize> {
    let mut pages = vec![0_u8; huge_bytes.div_ceil(rustix::param::page_size())];
    let starts = mapping.start.next_multiple_of(huge_bytes)..mapping.end / huge_bytes * huge_bytes;
    starts.step_by(huge_bytes).filter(move |&start| {
        let start = ptr::without_provenance_mut(start);
        // SAFETY: the kernel writes one byte for each page of the range, and `pages` has that many.
        let is_mapped = unsafe { libc::mincore(start, huge_bytes, pages.as_mut_ptr()) } == 0;
        let resident = pages.iter().filter(|page| **page & 1 == 1).count();
        is_mapped && resident > 0 && resident < pages.len() / 8 * 7
    })
}

#[cfg(test)]
mod tests {
    use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};

    use super::*;

    #[test]
    fn only_private_memory_without_a_file_is_considered() {
        assert_eq!(anonymous("1000-3000 rw-p 00000000 00:00 0 "), Some(0x1000..0x3000));
        assert!(anonymous("1000-3000 rw-p 00000000 00:00 0   [anon:mimalloc]").is_some());
        assert_eq!(anonymous("1000-3000 ---p 00000000 00:00 0"), None);
        assert_eq!(anonymous("1000-3000 rw-p 00002000 fe:00 77   /usr/lib/libc.so.6"), None);
    }

    #[test]
    fn untouched_and_full_ranges_may_still_get_huge_pages() {
        let (page, access) = (rustix::param::page_size(), ProtFlags::READ | ProtFlags::WRITE);
        let huge = 512 * page;
        // SAFETY: the mapping is new, every write lies inside it, and it is not used after `munmap`.
        unsafe {
            let mapped = mmap_anonymous(ptr::null_mut(), 4 * huge, access, MapFlags::PRIVATE);
            let mapped = mapped.expect("memory");
            // This fails where the kernel has no huge pages, which is as good.
            let _ = madvise(mapped, 4 * huge, Advice::LinuxNoHugepage);
            let first = mapped.cast::<u8>().map_addr(|at| at.next_multiple_of(huge));
            first.write_bytes(1, huge);
            first.add(2 * huge + page).write_volatile(1);
            let found: Vec<_> = sparse(mapped.addr()..mapped.addr() + 4 * huge, huge).collect();
            assert_eq!(found, [first.addr() + 2 * huge]);
            munmap(mapped, 4 * huge).expect("it is mapped");
        }
    }
}
