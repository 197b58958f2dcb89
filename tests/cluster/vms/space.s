# A boot sector that fills its disk, from the second MiB on, as fast as it can.
        .intel_syntax noprefix
        .code16
        .set SECTORS, 64

        .globl _start
_start: xor ax, ax
        mov ds, ax
        mov ss, ax
        mov sp, 0x7c00
        sti
        mov [drive], dl
again:  mov word ptr [packet + 2], SECTORS
        mov ax, 0x4300
        mov dl, [drive]
        mov si, offset packet
        int 0x13
        jc again
        add dword ptr [packet + 8], SECTORS
        jmp again

        .balign 4
packet: .word 16, SECTORS, 0, 0x1000    # for the BIOS: its size, sectors, address, first sector
        .quad 2048
drive:  .byte 0

        .org 510
        .word 0xaa55
