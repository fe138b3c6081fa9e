// SPDX-License-Identifier: GPL-2.0-only

//! Files and directories of `/proc`.
//!
//! C header: [`include/linux/proc_fs.h`](srctree/include/linux/proc_fs.h)

use core::{
    marker::PhantomData,
    ptr::NonNull, //
};
use kernel::{
    bindings,
    error::from_result,
    ffi::{
        c_char,
        c_int,
        c_void, //
    },
    prelude::*,
    seq_file::SeqFile,
    seq_print,
    str::CString,
    sync::Arc,
    uaccess::UserSlice, //
};

/// A directory. It goes away, with all that is in it, when dropped; drop its files before.
///
/// # Invariants
///
/// The entry is valid, and removed only by `drop()`.
pub(crate) struct Dir(NonNull<bindings::proc_dir_entry>);

// SAFETY: `/proc` has its own locks.
unsafe impl Send for Dir {}
// SAFETY: `/proc` has its own locks.
unsafe impl Sync for Dir {}

impl Dir {
    /// Makes a directory in `parent`, or in `/proc` itself.
    pub(crate) fn new(name: &CStr, parent: Option<&Dir>) -> Result<Self> {
        let parent = parent.map_or(core::ptr::null_mut(), |parent| parent.0.as_ptr());
        // SAFETY: The name is valid, and so is the parent by its invariant.
        let entry = unsafe { bindings::proc_mkdir(name.as_char_ptr(), parent) };
        // INVARIANT: It was just made.
        NonNull::new(entry).map(Self).ok_or(ENOMEM)
    }

    /// Returns the entry, which is valid for as long as `self`.
    pub(super) fn as_raw(&self) -> *mut bindings::proc_dir_entry {
        self.0.as_ptr()
    }

    /// Makes a directory whose name is a number.
    pub(crate) fn numbered(number: u32, parent: &Dir) -> Result<Self> {
        Self::new(&CString::try_from_fmt(fmt!("{number}"))?, Some(parent))
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        // SAFETY: By the type's invariant.
        unsafe { bindings::proc_remove(self.0.as_ptr()) };
    }
}

/// The answer to a reader of a file.
pub(crate) enum Show<T: 'static> {
    /// A number, and the end of the line.
    Number(fn(&T) -> Result<u64>),
    /// Any text.
    Text(fn(&T, &SeqFile) -> Result),
}

/// One file of a table: its name, its permissions, and what reading and writing it does. `T` is what its directory is
/// about.
pub(crate) struct ProcFile<T: 'static> {
    name: &'static CStr,
    mode: u16,
    show: Show<T>,
    /// Takes what was written, in one piece.
    write: Option<fn(&T, &[u8]) -> Result>,
    /// The most bytes of one write.
    write_max: usize,
    /// Whether only the administrator may write, whoever owns the file.
    for_admin: bool,
}

impl<T> ProcFile<T> {
    /// Returns a file that everybody can read and nobody can write.
    pub(crate) const fn new(name: &'static CStr, show: Show<T>) -> Self {
        Self {
            name,
            mode: 0o444,
            show,
            write: None,
            write_max: 32,
            for_admin: true,
        }
    }

    /// Lets the administrator write it.
    pub(crate) const fn writable(self, write: fn(&T, &[u8]) -> Result) -> Self {
        self.with_write(0o644, true, write)
    }

    /// Lets the administrator write up to `max` bytes.
    pub(crate) const fn writable_up_to(self, max: usize, write: fn(&T, &[u8]) -> Result) -> Self {
        Self {
            write_max: max,
            ..self.writable(write)
        }
    }

    /// Lets everybody write it.
    pub(crate) const fn for_all(self, write: fn(&T, &[u8]) -> Result) -> Self {
        self.with_write(0o666, false, write)
    }

    /// Lets only the administrator read it, and write up to `max` bytes.
    pub(crate) const fn secret(self, max: usize, write: fn(&T, &[u8]) -> Result) -> Self {
        Self {
            write_max: max,
            ..self.with_write(0o600, true, write)
        }
    }

    const fn with_write(self, mode: u16, for_admin: bool, write: fn(&T, &[u8]) -> Result) -> Self {
        Self {
            mode,
            for_admin,
            write: Some(write),
            ..self
        }
    }
}

/// The data that a file hands to its operations.
struct Content<T: 'static> {
    entry: &'static ProcFile<T>,
    about: Arc<T>,
}

/// A file. It goes away when dropped, after its last user has left it.
///
/// # Invariants
///
/// The entry is valid, removed only by `drop()`, and its data is `_content`.
struct File<T: 'static> {
    entry: NonNull<bindings::proc_dir_entry>,
    _content: KBox<Content<T>>,
}

// SAFETY: `/proc` has its own locks, and hands out shared references only.
unsafe impl<T: Send + Sync> Send for File<T> {}
// SAFETY: `/proc` has its own locks, and hands out shared references only.
unsafe impl<T: Send + Sync> Sync for File<T> {}

impl<T: Send + Sync + 'static> File<T> {
    fn new(parent: &Dir, entry: &'static ProcFile<T>, about: Arc<T>) -> Result<Self> {
        let content = KBox::new(Content { entry, about }, GFP_KERNEL)?;
        // SAFETY: The name and the parent are valid, the operations live for ever, and the content lives until
        // `drop()` has removed the entry.
        let made = unsafe {
            bindings::proc_create_data(
                entry.name.as_char_ptr(),
                entry.mode,
                parent.0.as_ptr(),
                &Operations::<T>::TABLE,
                core::ptr::from_ref(&*content).cast_mut().cast(),
            )
        };
        // INVARIANT: It was just made with this content.
        Ok(Self {
            entry: NonNull::new(made).ok_or(ENOMEM)?,
            _content: content,
        })
    }
}

impl<T> Drop for File<T> {
    fn drop(&mut self) {
        // SAFETY: By the type's invariant. This waits for calls in progress, and no new ones begin.
        unsafe { bindings::proc_remove(self.entry.as_ptr()) };
    }
}

/// A directory and its files. They go away when dropped, the files first.
pub(crate) struct Files<T: 'static> {
    _files: KVec<File<T>>,
    _dir: Dir,
}

impl<T: Send + Sync + 'static> Files<T> {
    /// Fills a directory with the files of `tables`, which are about `about`.
    pub(crate) fn new(dir: Dir, tables: &[&'static [ProcFile<T>]], about: T) -> Result<Self> {
        let about = Arc::new(about, GFP_KERNEL)?;
        let mut files = KVec::new();
        for entry in tables.iter().copied().flatten() {
            files.push(File::new(&dir, entry, about.clone())?, GFP_KERNEL)?;
        }
        Ok(Self {
            _files: files,
            _dir: dir,
        })
    }
}

struct Operations<T>(PhantomData<T>);

impl<T: Send + Sync + 'static> Operations<T> {
    const TABLE: bindings::proc_ops = bindings::proc_ops {
        proc_open: Some(Self::open),
        proc_read: Some(bindings::seq_read),
        proc_write: Some(Self::write),
        proc_lseek: Some(bindings::seq_lseek),
        proc_release: Some(bindings::single_release),
        ..pin_init::zeroed()
    };

    /// A file is opened.
    ///
    /// # Safety
    ///
    /// Called by `/proc` with a valid inode, whose data is a `Content<T>`, and a valid file.
    unsafe extern "C" fn open(inode: *mut bindings::inode, file: *mut bindings::file) -> c_int {
        // SAFETY: Called by `/proc` with a valid inode and file.
        unsafe { bindings::single_open(file, Some(Self::show), bindings::pde_data(inode)) }
    }

    /// A file is read.
    ///
    /// # Safety
    ///
    /// Called by `seq_read()` for a file that [`Self::open`] opened.
    unsafe extern "C" fn show(seq: *mut bindings::seq_file, _: *mut c_void) -> c_int {
        // SAFETY: `single_open()` kept the content as private data; `/proc` keeps the content alive meanwhile.
        let content = unsafe { &*(*seq).private.cast::<Content<T>>() };
        // SAFETY: `seq` is valid, and ours alone meanwhile.
        let seq = unsafe { SeqFile::from_raw(seq) };
        from_result(|| {
            match content.entry.show {
                Show::Number(get) => seq_print!(seq, "{}\n", get(&content.about)?),
                Show::Text(show) => show(&content.about, seq)?,
            }
            Ok(0)
        })
    }

    /// A file is written.
    ///
    /// # Safety
    ///
    /// Called by `/proc` with a valid file, whose inode's data is a `Content<T>`.
    unsafe extern "C" fn write(
        file: *mut bindings::file,
        from: *const c_char,
        len: usize,
        _: *mut bindings::loff_t,
    ) -> isize {
        from_result(|| {
            // SAFETY: `file` is valid, and `/proc` keeps the content alive meanwhile.
            let content = unsafe { &*bindings::pde_data((*file).f_inode).cast::<Content<T>>() };
            let entry = content.entry;
            // The task that opened the file counts: the one that writes may have been handed it.
            let by_admin = || {
                let ns = &raw mut bindings::init_user_ns;
                // SAFETY: `file` is valid, and the first user namespace lives for ever.
                unsafe { bindings::file_ns_capable(file, ns, bindings::CAP_SYS_ADMIN as c_int) }
            };
            if entry.for_admin && !by_admin() {
                return Err(EPERM);
            }
            if len > entry.write_max {
                return Err(E2BIG);
            }
            let mut text = KVVec::new();
            UserSlice::new(UserPtr::from_addr(from as usize), len)
                .read_all(&mut text, GFP_KERNEL)?;
            let result = entry
                .write
                .ok_or(EINVAL)
                .and_then(|write| write(&content.about, &text));
            super::crypto::wipe(&mut text);
            result.map(|()| len as isize)
        })
    }
}
