//! Runs commands of nftables through libnftables(3). A command takes less than a millisecond; the program `nft` would take
//! ten times as long, and would read from the disk.
//!
//! The library is loaded when the program runs, so that it can be built without the library.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::io;

use libloading::Library;
use trilith_protocol::keeper::filter::{Edit, Table};

mod sets; // changes sets and maps through netlink

pub use sets::Sets;

type Context = *mut c_void;

/// The tables of nftables in one kernel.
pub trait Filter {
    /// See [`Nftables::run`].
    fn run(&mut self, commands: &str) -> io::Result<()>;
    /// See [`Sets::change`].
    fn change(&mut self, tables: &[Table], edits: &[Edit]) -> io::Result<()>;
}

impl Filter for (Nftables, Sets) {
    fn run(&mut self, commands: &str) -> io::Result<()> {
        self.0.run(commands)
    }

    fn change(&mut self, tables: &[Table], edits: &[Edit]) -> io::Result<()> {
        self.1.change(tables, edits)
    }
}

/// A context of libnftables. It lasts as long as the program.
#[derive(Debug)]
pub struct Nftables {
    context: Context,
    run: unsafe extern "C" fn(Context, *const c_char) -> c_int,
    errors: unsafe extern "C" fn(Context) -> *const c_char,
    output: unsafe extern "C" fn(Context) -> *const c_char,
}

impl Nftables {
    /// Loads the library. Fails if it is missing.
    pub fn open() -> io::Result<Self> {
        // SAFETY: loading this library runs no code that needs conditions to hold.
        let library = unsafe { Library::new("libnftables.so.1") }.map_err(io::Error::other)?;
        let library = Box::leak(Box::new(library));
        // SAFETY: for all these functions, the types are those in libnftables.h.
        let new: unsafe extern "C" fn(u32) -> Context =
            unsafe { function(library, "nft_ctx_new") }?;
        // SAFETY: as above.
        let buffer: unsafe extern "C" fn(Context) -> c_int =
            unsafe { function(library, "nft_ctx_buffer_error") }?;
        // SAFETY: as above.
        let run = unsafe { function(library, "nft_run_cmd_from_buffer") }?;
        // SAFETY: as above.
        let errors = unsafe { function(library, "nft_ctx_get_error_buffer") }?;
        // SAFETY: as above.
        let keep: unsafe extern "C" fn(Context) -> c_int =
            unsafe { function(library, "nft_ctx_buffer_output") }?;
        // SAFETY: as above.
        let output = unsafe { function(library, "nft_ctx_get_output_buffer") }?;
        // SAFETY: 0 is the only valid argument.
        let context = unsafe { new(0) };
        // SAFETY: the context is valid unless it is null.
        if context.is_null() || unsafe { buffer(context) } != 0 {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        // SAFETY: the context is valid.
        if unsafe { keep(context) } != 0 {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(Self { context, run, errors, output })
    }

    /// Lists a chain, given as `FAMILY TABLE NAME`. Fails if it does not exist.
    pub fn list(&mut self, chain: &str) -> io::Result<String> {
        self.output_of(&format!("list chain {chain}"))
    }

    /// Lists a set with its elements, like [`Self::list`].
    pub fn list_set(&mut self, set: &str) -> io::Result<String> {
        self.output_of(&format!("list set {set}"))
    }

    fn output_of(&mut self, command: &str) -> io::Result<String> {
        self.run(command)?;
        // SAFETY: the context is valid and borrowed exclusively.
        let text = unsafe { (self.output)(self.context) };
        if text.is_null() {
            return Err(io::Error::other("nftables lists nothing"));
        }
        // SAFETY: the text ends with a null byte, and is valid until the next call.
        Ok(unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned())
    }

    /// Runs commands in one transaction. The error has the message of nftables.
    pub fn run(&mut self, commands: &str) -> io::Result<()> {
        let commands = CString::new(commands)?;
        // SAFETY: the context is valid and borrowed exclusively, and the text ends with a null byte.
        if unsafe { (self.run)(self.context, commands.as_ptr()) } == 0 {
            return Ok(());
        }
        // SAFETY: as above.
        let errors = unsafe { (self.errors)(self.context) };
        if errors.is_null() {
            return Err(io::Error::other("nftables gives no reason"));
        }
        // SAFETY: the text ends with a null byte, and is valid until the next call.
        Err(io::Error::other(unsafe { CStr::from_ptr(errors) }.to_string_lossy().trim().to_owned()))
    }
}

/// # Safety
/// `T` is the type of the function with this name.
unsafe fn function<T: Copy>(library: &'static Library, name: &str) -> io::Result<T> {
    // SAFETY: see the caller's obligations. The library is never unloaded.
    unsafe { library.get::<T>(name) }.map(|symbol| *symbol).map_err(io::Error::other)
}
