//! The global allocator of the programs: mimalloc, with a small cache of freed blocks in each thread.
//!
//! A query allocates and frees many blocks of a few kilobytes, on which the C library's allocator spends a third of its
//! time. mimalloc is faster, but hands out all other blocks of a page before it reuses a freed one, so most allocations of
//! a short request miss the CPU cache. This cache returns the block that was freed last.
//!
//! Without it, a server needs 7% more CPU time: the geometric mean of five workloads of `tests/bench/oltp/run` with 1
//! and 16 clients, each the median of five alternating runs.

#![expect(unsafe_code, reason = "an allocator has no safe interface")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ptr::{copy_nonoverlapping, null_mut};

use mimalloc::MiMalloc;

/// The alignment of cached blocks, and the difference between the sizes of two classes.
const STEP: usize = 16;
const CLASSES: usize = 64;
/// A thread caches at most this much of each class, which is 512 KiB in total.
const CLASS_BYTES: usize = 8 << 10;

/// See the module.
pub struct Allocator;

/// The free blocks of one class. Each begins with a pointer to the next.
struct FreeList {
    first: Cell<*mut u8>,
    bytes: Cell<usize>,
}

struct Cache([FreeList; CLASSES]);

thread_local! {
    static CACHE: Cache =
        const { Cache([const { FreeList { first: Cell::new(null_mut()), bytes: Cell::new(0) } }; CLASSES]) };
}

/// The class of `layout`, unless it is too large to be cached.
#[inline]
fn class_of(layout: Layout) -> Option<usize> {
    Some(layout.size().wrapping_sub(1) / STEP).filter(|class| *class < CLASSES && layout.align() <= STEP)
}

/// The layout with which mimalloc allocates every block of `class`.
#[inline]
fn layout_of(class: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and the size is small.
    unsafe { Layout::from_size_align_unchecked((class + 1) * STEP, STEP) }
}

impl Cache {
    #[inline]
    fn pop(&self, class: usize) -> Option<*mut u8> {
        let list = &self.0[class];
        let block = Some(list.first.get()).filter(|block| !block.is_null())?;
        // SAFETY: the list owns the block, and `push` has written the pointer.
        list.first.set(unsafe { block.cast::<*mut u8>().read() });
        list.bytes.set(list.bytes.get() - layout_of(class).size());
        Some(block)
    }

    /// Takes over `block` and returns true, unless the list is full.
    ///
    /// # Safety
    /// The block is unused, and has the layout of `class`.
    #[inline]
    unsafe fn push(&self, class: usize, block: *mut u8) -> bool {
        let list = &self.0[class];
        let bytes = list.bytes.get() + layout_of(class).size();
        if bytes <= CLASS_BYTES {
            // SAFETY: the size and the alignment of every class suffice for a pointer.
            unsafe { block.cast::<*mut u8>().write(list.first.replace(block)) };
            list.bytes.set(bytes);
        }
        bytes <= CLASS_BYTES
    }

    fn clear(&self) {
        for class in 0..CLASSES {
            while let Some(block) = self.pop(class) {
                // SAFETY: the block is unused, and mimalloc has allocated it with this layout.
                unsafe { MiMalloc.dealloc(block, layout_of(class)) }
            }
        }
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Frees the blocks that this thread has cached, each of which keeps a page in use.
pub(super) fn clear_cache() {
    // A thread that is exiting has none.
    let _ = CACHE.try_with(Cache::clear);
}

// SAFETY: every block comes from mimalloc, with the layout of its class if it has one. That covers all layouts of the class, and
// mimalloc accepts a block from any thread. A freed block is in at most one list, which only one thread accesses.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let class = class_of(layout);
        let cached = class.and_then(|class| CACHE.try_with(|cache| cache.pop(class)).ok()?);
        cached.unwrap_or_else(|| unsafe { MiMalloc.alloc(class.map_or(layout, layout_of)) })
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { MiMalloc.alloc_zeroed(class_of(layout).map_or(layout, layout_of)) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let class = class_of(layout);
        if class.is_none_or(|class| CACHE.try_with(|cache| unsafe { cache.push(class, block) }) != Ok(true)) {
            unsafe { MiMalloc.dealloc(block, class.map_or(layout, layout_of)) }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let resized = unsafe { Layout::from_size_align_unchecked(size, layout.align()) };
        match (class_of(layout), class_of(resized)) {
            (None, None) => unsafe { MiMalloc.realloc(block, layout, size) },
            (old, new) if old == new => block,
            _ => unsafe {
                let moved = self.alloc(resized);
                if !moved.is_null() {
                    copy_nonoverlapping(block, moved, layout.size().min(size));
                    self.dealloc(block, layout);
                }
                moved
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::slice::from_raw_parts_mut;

    use super::*;

    /// A block in use, all of whose bytes are `mark`.
    struct Block {
        address: usize,
        layout: Layout,
        mark: u8,
    }

    impl Block {
        fn bytes(&mut self) -> &mut [u8] {
            unsafe { from_raw_parts_mut(self.address as *mut u8, self.layout.size()) }
        }
    }

    /// Allocates, resizes and frees at random. Blocks that overlapped would overwrite each other's marks.
    fn churn(seed: u64, mut blocks: Vec<Block>) -> Vec<Block> {
        let mut state = seed;
        let mut below = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % bound
        };
        for step in 0..20_000 {
            let size = 1 + [below(48), below(1_100), 1_015 + below(20)][below(3)];
            let mut block = if blocks.len() <= below(1_000) {
                let (layout, is_zeroed) =
                    (Layout::from_size_align(size, 1 << below(7)).unwrap(), step % 4 == 0);
                let allocate = if is_zeroed { Allocator::alloc_zeroed } else { Allocator::alloc };
                let mut block =
                    Block { address: unsafe { allocate(&Allocator, layout) } as usize, layout, mark: 0 };
                assert!(!is_zeroed || block.bytes().iter().all(|byte| *byte == 0), "seed {seed}");
                block
            } else {
                let mut old = blocks.swap_remove(below(blocks.len()));
                let (Block { layout, mark, .. }, start) = (Block { ..old }, old.address as *mut u8);
                assert!(old.bytes().iter().all(|byte| *byte == mark), "seed {seed}");
                if below(2) == 0 {
                    unsafe { Allocator.dealloc(start, layout) };
                    continue;
                }
                let address = unsafe { Allocator.realloc(start, layout, size) } as usize;
                let mut new =
                    Block { address, layout: Layout::from_size_align(size, layout.align()).unwrap(), mark };
                assert!(
                    new.bytes()[..size.min(layout.size())].iter().all(|byte| *byte == mark),
                    "seed {seed}"
                );
                new
            };
            assert_eq!(block.address % block.layout.align(), 0, "seed {seed}");
            block.mark = step as u8;
            block.bytes().fill(step as u8);
            blocks.push(block);
        }
        blocks
    }

    #[test]
    fn blocks_are_aligned_distinct_and_keep_their_content_across_threads() {
        (0..8)
            .fold(Vec::new(), |blocks, seed| std::thread::spawn(move || churn(seed, blocks)).join().unwrap());
    }

    #[test]
    fn the_cache_is_bounded_and_returns_the_block_that_was_freed_last() {
        let layout = Layout::new::<[u8; 100]>();
        let cached = || CACHE.with(|cache| cache.0.iter().map(|list| list.bytes.get()).sum::<usize>());
        let blocks = Vec::from_iter((0..1_000).map(|_| unsafe { Allocator.alloc(layout) }));
        blocks.into_iter().for_each(|block| unsafe { Allocator.dealloc(block, layout) });
        assert!((1..=CLASS_BYTES).contains(&cached()));
        let block = unsafe { Allocator.alloc(layout) };
        unsafe { Allocator.dealloc(block, layout) };
        assert_eq!(unsafe { Allocator.alloc(Layout::new::<[u64; 14]>()) }, block);
        clear_cache();
        assert_eq!(cached(), 0);
    }
}
