generation: 2
keys: {client.libvirt: old, client.trilith: new, client.vms-1: old, client.vms-2: new}
lost: [hv3]
