//! The binary's global allocator. Every allocation passes through the crate that declares it, so that crate must be
//! optimized. Declaring it here lets the much larger binary crate be built without optimization.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
