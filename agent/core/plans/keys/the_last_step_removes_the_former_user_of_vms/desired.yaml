generation: 2
keys: {client.libvirt: new, client.vms-2: new}
