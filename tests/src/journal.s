# A boot sector that appends about five records a second to its disk. journal.rs describes the format.
        .intel_syntax noprefix
        .code16
        .set HEAD, 1
        .set STRANGER, 2
        .set BUFFER, 0x8000
        .set TICKS, 0x46c               # the BIOS counts 18 a second
        .set SERIAL, 0x3f8

        .globl _start
_start: xor ax, ax
        mov ds, ax
        mov ss, ax
        mov sp, 0x7c00
        sti
        cld
        mov [drive], dl
        call read_head
        mov eax, [BUFFER]
        mov [last], eax
        inc eax
        mov [boot], eax
        mov eax, [BUFFER + 4]
        mov [count], eax

again:  call read_head                  # it must be as this boot has left it
        mov eax, [BUFFER]
        cmp eax, [last]
        jne changed
        mov eax, [BUFFER + 4]
        cmp eax, [count]
        je append
changed:
        mov ebx, STRANGER
        call write

append: inc dword ptr [count]
        mov eax, [boot]
        mov [last], eax
        mov [BUFFER], eax
        mov ebx, [count]
        mov [BUFFER + 4], ebx
        imul eax, eax, 0x2545f491
        xor eax, ebx
        mov [BUFFER + 508], eax
        add ebx, STRANGER
        call write
        mov ebx, HEAD
        call write
        mov ebx, [boot]
        call print_number
        mov ebx, [count]
        call print_number
        mov al, 10
        call print
        call sleep
        jmp again

read_head:
        mov ebx, HEAD
        mov word ptr [function], 0x4200
        jmp transfer
write:  mov word ptr [function], 0x4300 # to the sector in ebx
transfer:
        mov [packet + 8], ebx
retry:  mov word ptr [packet + 2], 1
        mov ax, [function]
        mov dl, [drive]
        mov si, offset packet
        int 0x13
        jnc done
        call sleep
        jmp retry

sleep:  mov bx, [TICKS]
tick:   hlt
        mov ax, [TICKS]
        sub ax, bx
        cmp ax, 4
        jb tick
done:   ret

print_number:                           # ebx in eight hexadecimal digits
        mov cx, 8
digit:  rol ebx, 4
        mov al, bl
        and al, 15
        add al, '0'
        cmp al, '9'
        jbe known
        add al, 'a' - '9' - 1
known:  call print
        loop digit
        ret

print:  mov ah, al
        mov dx, SERIAL + 5
full:   in al, dx
        test al, 0x20
        jz full
        mov dx, SERIAL
        mov al, ah
        out dx, al
        ret

        .balign 4
packet: .word 16, 1, BUFFER, 0          # for the BIOS: its size, sectors, address, first sector
        .quad 0
boot:   .long 0
last:   .long 0                         # the boot that has written the head
count:  .long 0
function: .word 0
drive:  .byte 0

        .org 510
        .word 0xaa55
