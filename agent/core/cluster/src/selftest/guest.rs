//! The VM of `trilith cluster test`: its disk, and the marks by which its objects are recognised.

use trilith_types::vms::Spec;

use crate::vms::Vm;

/// The key of the VM's label, whose value is the ID of the run. It is also the beginning of all names.
pub const LABEL: &str = "trilith-test";
/// The end of the name of a restored copy.
pub const COPY: &str = "-copy";
/// The byte that makes the guest read without a write.
pub const READ: u8 = b'?';

/// The boot sector. For each byte from the serial port but [`READ`], it fills the second sector of its disk with the byte.
/// Then it reads the sector and answers with its first byte, or with `!` after an error. 16-bit code, loaded at 0x7c00:
///
/// ```text
///         xor ax,ax; mov ds,ax; mov es,ax; mov ss,ax; mov sp,0x7c00; sti; cld; mov bp,dx
/// again:  mov dx,0x3fd
/// idle:   in al,dx; test al,1; jnz got; hlt; jmp idle
/// got:    mov dx,0x3f8; in al,dx; cmp al,'?'; je read
///         mov di,0x8000; mov cx,512; rep stosb; mov ax,0x0301; call disk
/// read:   mov byte [0x8000],'!'; mov ax,0x0201; call disk; mov al,[0x8000]
/// say:    mov dx,0x3f8; out dx,al; jmp again
/// disk:   mov bx,0x8000; mov cx,2; mov dx,bp; mov dh,0; int 0x13; jc bad; ret
/// bad:    pop ax; mov al,'!'; jmp say
/// ```
const SECTOR: [u8; 88] = *b"\x31\xc0\x8e\xd8\x8e\xc0\x8e\xd0\xbc\x00\x7c\xfb\xfc\x89\xd5\xba\xfd\x03\xec\xa8\x01\x75\x03\xf4\
\xeb\xf8\xba\xf8\x03\xec\x3c\x3f\x74\x0e\xbf\x00\x80\xb9\x00\x02\xf3\xaa\xb8\x01\x03\xe8\x14\x00\xc6\x06\x00\x80\x21\xb8\x01\x02\
\xe8\x09\x00\xa0\x00\x80\xba\xf8\x03\xee\xeb\xcb\xbb\x00\x80\xb9\x02\x00\x89\xea\xb6\x00\xcd\x13\x72\x01\xc3\x58\xb0\x21\xeb\xe6";

/// The image of the VM's disk.
pub fn disk() -> Vec<u8> {
    let mut disk = SECTOR.to_vec();
    disk.resize(510, 0);
    disk.extend([0x55, 0xaa]);
    disk.resize(1 << 20, 0);
    disk
}

/// The name of the VM and the image of a run.
pub fn name(run: &str) -> String {
    format!("{LABEL}-{run}")
}

/// The ID of the run in a name of a VM, a copy or an image: eight hexadecimal digits.
pub fn run_in(name: &str) -> Option<&str> {
    let run = name.strip_prefix(LABEL)?.strip_prefix('-')?;
    let run = run.strip_suffix(COPY).unwrap_or(run);
    (run.len() == 8 && run.bytes().all(|it| it.is_ascii_hexdigit())).then_some(run)
}

/// The run that has created a VM: its name and its label have the same ID. A clone or a renamed VM belongs to none.
pub fn run_of<'a>(name: &'a str, spec: &Spec) -> Option<&'a str> {
    let is_labelled = |run: &&str| {
        spec.labels.iter().any(|(key, value)| key.as_str() == LABEL && value.as_str() == *run)
    };
    run_in(name).filter(is_labelled)
}

/// Whether a test has created a VM, and will delete it.
pub fn is_of_a_test(vm: &Vm) -> bool {
    run_of(vm.name.as_str(), &vm.spec).is_some()
}
