arm64 has no SATA: choose another --bus
