//! A disk for test VMs that need no OS: its boot sector counts on the serial console.

/// The boot sector of the test VMs. It prints `alive 00001` and so on to the serial port, about five times a second,
/// and counts in memory: the count continues after a migration and starts again after a restart. 16-bit code, loaded at
/// 0x7c00:
///
/// ```text
///         xor ax,ax; mov ds,ax; mov ss,ax; mov sp,0x7c00; sti; cld
/// again:  mov si,text
/// print:  lodsb; test al,al; jz count; mov ah,al
///         mov dx,0x3fd
/// full:   in al,dx; test al,0x20; jz full
///         mov dx,0x3f8; mov al,ah; out dx,al; jmp print
/// count:  mov di,last
/// carry:  inc byte [di]; cmp byte [di],'9'+1; jne rest; mov byte [di],'0'; dec di; jmp carry
/// rest:   mov bx,[0x46c]
/// tick:   hlt; mov ax,[0x46c]; sub ax,bx; cmp ax,4; jb tick; jmp again
/// text:   db "alive 0000"
/// last:   db "0",13,10,0
/// ```
const SECTOR: [u8; 84] = *b"\x31\xc0\x8e\xd8\x8e\xd0\xbc\x00\x7c\xfb\xfc\xbe\x46\x7c\xac\x84\xc0\x74\x12\x88\xc4\xba\xfd\x03\
\xec\xa8\x20\x74\xfb\xba\xf8\x03\x88\xe0\xee\xeb\xe9\xbf\x50\x7c\xfe\x05\x80\x3d\x3a\x75\x06\xc6\x05\x30\x4f\xeb\xf3\
\x8b\x1e\x6c\x04\xf4\xa1\x6c\x04\x29\xd8\x83\xf8\x04\x72\xf5\xeb\xc5alive 00000\r\n\0";

/// A disk image of 1 MiB with the boot sector.
pub fn disk() -> Vec<u8> {
    let mut disk = SECTOR.to_vec();
    disk.resize(510, 0);
    disk.extend([0x55, 0xaa]);
    disk.resize(1 << 20, 0);
    disk
}

/// An image of a CD that boots the same code, and has no file system (El Torito 1.0, without emulation).
pub fn cd() -> Vec<u8> {
    let mut cd = vec![0; 1 << 20];
    let mut put = |sector: usize, at: usize, bytes: &[u8]| {
        cd[sector * 2048 + at..][..bytes.len()].copy_from_slice(bytes);
    };
    // The boot record, with the sector of the catalog.
    put(17, 0, b"\0CD001\x01EL TORITO SPECIFICATION");
    put(17, 0x47, &[19]);
    // The catalog: header, checksum and key; then an entry with the length and the sector of the code.
    put(19, 0, &[1]);
    put(19, 28, &[0xaa, 0x55, 0x55, 0xaa, 0x88, 0, 0, 0, 0, 0, 4, 0, 20]);
    put(20, 0, &SECTOR);
    cd
}
