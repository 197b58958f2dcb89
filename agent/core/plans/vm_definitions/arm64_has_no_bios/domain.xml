arm64 has no BIOS: create the VM with UEFI
