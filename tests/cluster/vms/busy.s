# A boot sector that changes every page from 16 to 80 MiB without a rest. It prints a line after every 64 passes.
        .code16
        .globl _start
_start: cli
        cld
        xor %ax, %ax
        mov %ax, %ds
        mov $2, %al                     # enable the address line A20
        out %al, $0x92
        lgdt table
        mov %cr0, %eax
        or $1, %al
        mov %eax, %cr0
        ljmp $8, $flat

        .code32
flat:   mov $16, %ax
        mov %ax, %ds
again:  mov $64, %ecx
pass:   mov $16 << 20, %edi
page:   incl (%edi)
        add $4096, %edi
        cmp $80 << 20, %edi
        jb page
        loop pass
        mov $text, %esi
print:  mov $0x3fd, %dx
        in %dx, %al
        test $0x20, %al
        jz print
        lodsb
        test %al, %al
        jz again
        mov $0x3f8, %dx
        out %al, %dx
        jmp print

text:   .asciz "alive 00000\r\n"
        .balign 8
segments:                               # none, code and data, each with all memory
        .quad 0, 0x00cf9b000000ffff, 0x00cf93000000ffff
table:  .word 23
        .long segments
        .org 510
        .word 0xaa55
