//! The WebAssembly module: one replica or follower per instance, behind a few functions over byte buffers. It has no imports.
//!
//! A driver calls [`input`], writes an encoded `Input` at that address, calls [`handle`], and reads that many bytes of
//! an encoded `Output` at [`output`]. Memory can grow during any call, so the driver must not keep a view of it. After
//! a trap, the instance must be discarded; [`panic_message`] tells why.

#![cfg(target_family = "wasm")]
#![expect(unsafe_code, reason = "exports need `no_mangle`; there is no unsafe block")]

use std::cell::RefCell;
use std::sync::Once;

use annals_edn::{Code, Error};
use annals_replica::v1::{FollowerInput, FollowerOutput, Input, Output};
use annals_replica::{Follower, Replica};
use annals_wire::{Message, encode_error};
use bytes::Bytes;

/// About how much memory it takes to apply one byte of encoded datoms.
const HEAP_PER_INPUT_BYTE: usize = 16;
/// Memory never shrinks, so this limits the cost of an estimate that is too high.
const MAX_HEAP_STEP_BYTES: usize = 32 << 20;

thread_local! {
    static INPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static OUTPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
    static REPLICA: RefCell<Replica> = RefCell::default();
    static FOLLOWER: RefCell<Follower> = RefCell::default();
}

/// Allocates `len` bytes for the next input, and returns their address.
#[unsafe(no_mangle)]
pub extern "C" fn input(len: usize) -> *mut u8 {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| std::panic::set_hook(Box::new(|panic| PANIC.set(panic.to_string()))));
    grow_heap(len.saturating_mul(HEAP_PER_INPUT_BYTE).min(MAX_HEAP_STEP_BYTES));
    INPUT.set(vec![0; len]);
    INPUT.with_borrow_mut(Vec::as_mut_ptr)
}

/// Passes the input to the replica, and returns the length of the output.
#[unsafe(no_mangle)]
pub extern "C" fn handle() -> usize {
    let output = match take_input::<Input>() {
        Ok(input) => REPLICA.with_borrow_mut(|replica| replica.handle(input)),
        Err(error) => Output { error, ..Output::default() },
    };
    set_output(output.encode_to_vec())
}

/// Like [`handle`], for a `FollowerInput` and a `FollowerOutput`.
#[unsafe(no_mangle)]
pub extern "C" fn follow() -> usize {
    let output = match take_input::<FollowerInput>() {
        Ok(input) => FOLLOWER.with_borrow_mut(|follower| follower.handle(input)),
        Err(error) => FollowerOutput { error, ..FollowerOutput::default() },
    };
    set_output(output.encode_to_vec())
}

/// The address of the latest output.
#[unsafe(no_mangle)]
pub extern "C" fn output() -> *const u8 {
    OUTPUT.with_borrow(Vec::as_ptr)
}

/// After a trap, makes the panic message the output, as UTF-8, and returns its length. It is 0 if the trap had another
/// cause, such as a lack of memory.
#[unsafe(no_mangle)]
pub extern "C" fn panic_message() -> usize {
    set_output(PANIC.take().into_bytes())
}

/// Makes `bytes` available to the allocator in one step. On its own it takes many small ones, and the host may run its
/// garbage collector for each.
fn grow_heap(bytes: usize) {
    let mut block = Vec::<u8>::new();
    if block.try_reserve_exact(bytes).is_ok() {
        std::hint::black_box(block);
    }
}

/// Decodes the input. The error is an encoded `google.rpc.Status`.
fn take_input<M: Message + Default>() -> Result<M, Bytes> {
    M::decode(Bytes::from(INPUT.take()))
        .map_err(|error| encode_error(&Error::new(Code::InvalidArgument, format!("invalid input: {error}"))))
}

fn set_output(bytes: Vec<u8>) -> usize {
    let len = bytes.len();
    OUTPUT.set(bytes);
    len
}
