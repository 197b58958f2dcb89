//! Options of the linker for the agent.

fn main() {
    // The table of relocations stays in memory, and has nearly a MiB unless it is packed (glibc 2.36).
    println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    println!("cargo::rerun-if-changed=build.rs");
}
