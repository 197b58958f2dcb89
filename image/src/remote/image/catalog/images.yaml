# The images that `trilith image add NAME` knows. A site's `image-catalog.yaml` has the same form.
# `checksums` is the address of the publisher's list of digests, which may be relative to `url`.
# Each image must boot with UEFI, and have cloud-init.

almalinux-9:
  amd64:
    url: https://repo.almalinux.org/almalinux/9/cloud/x86_64/images/AlmaLinux-9-GenericCloud-latest.x86_64.qcow2
    checksums: CHECKSUM
  arm64:
    url: https://repo.almalinux.org/almalinux/9/cloud/aarch64/images/AlmaLinux-9-GenericCloud-latest.aarch64.qcow2
    checksums: CHECKSUM

almalinux-10:
  amd64:
    url: https://repo.almalinux.org/almalinux/10/cloud/x86_64/images/AlmaLinux-10-GenericCloud-latest.x86_64.qcow2
    checksums: CHECKSUM
  arm64:
    url: https://repo.almalinux.org/almalinux/10/cloud/aarch64/images/AlmaLinux-10-GenericCloud-latest.aarch64.qcow2
    checksums: CHECKSUM

# Alpine has no address for its latest build.
alpine-3.24:
  amd64:
    url: https://dl-cdn.alpinelinux.org/alpine/v3.24/releases/cloud/alpine-3.24.4-x86_64-cloudinit-r0.qcow2
    checksums: alpine-3.24.4-x86_64-cloudinit-r0.qcow2.sha512
  arm64:
    url: https://dl-cdn.alpinelinux.org/alpine/v3.24/releases/cloud/alpine-3.24.4-aarch64-cloudinit-r0.qcow2
    checksums: alpine-3.24.4-aarch64-cloudinit-r0.qcow2.sha512

archlinux:
  amd64:
    url: https://geo.mirror.pkgbuild.com/images/latest/Arch-Linux-x86_64-cloudimg.qcow2
    checksums: Arch-Linux-x86_64-cloudimg.qcow2.SHA256

# On amd64, only the files of CentOS with x86_64 twice in their names boot with UEFI.
centos-stream-9:
  amd64:
    url: https://cloud.centos.org/centos/9-stream/x86_64/images/CentOS-Stream-GenericCloud-x86_64-9-latest.x86_64.qcow2
    checksums: CentOS-Stream-GenericCloud-x86_64-9-latest.x86_64.qcow2.SHA256SUM
  arm64:
    url: https://cloud.centos.org/centos/9-stream/aarch64/images/CentOS-Stream-GenericCloud-9-latest.aarch64.qcow2
    checksums: CentOS-Stream-GenericCloud-9-latest.aarch64.qcow2.SHA256SUM

centos-stream-10:
  amd64:
    url: https://cloud.centos.org/centos/10-stream/x86_64/images/CentOS-Stream-GenericCloud-x86_64-10-latest.x86_64.qcow2
    checksums: CentOS-Stream-GenericCloud-x86_64-10-latest.x86_64.qcow2.SHA256SUM
  arm64:
    url: https://cloud.centos.org/centos/10-stream/aarch64/images/CentOS-Stream-GenericCloud-10-latest.aarch64.qcow2
    checksums: CentOS-Stream-GenericCloud-10-latest.aarch64.qcow2.SHA256SUM

debian-12:
  amd64:
    url: https://cloud.debian.org/images/cloud/bookworm/latest/debian-12-genericcloud-amd64.qcow2
    checksums: SHA512SUMS
  arm64:
    url: https://cloud.debian.org/images/cloud/bookworm/latest/debian-12-genericcloud-arm64.qcow2
    checksums: SHA512SUMS

debian-13:
  amd64:
    url: https://cloud.debian.org/images/cloud/trixie/latest/debian-13-genericcloud-amd64.qcow2
    checksums: SHA512SUMS
  arm64:
    url: https://cloud.debian.org/images/cloud/trixie/latest/debian-13-genericcloud-arm64.qcow2
    checksums: SHA512SUMS

# download.fedoraproject.org would redirect to a mirror, also for the digests.
fedora-44:
  amd64:
    url: https://dl.fedoraproject.org/pub/fedora/linux/releases/44/Cloud/x86_64/images/Fedora-Cloud-Base-Generic-44-1.7.x86_64.qcow2
    checksums: Fedora-Cloud-44-1.7-x86_64-CHECKSUM
  arm64:
    url: https://dl.fedoraproject.org/pub/fedora/linux/releases/44/Cloud/aarch64/images/Fedora-Cloud-Base-Generic-44-1.7.aarch64.qcow2
    checksums: Fedora-Cloud-44-1.7-aarch64-CHECKSUM

fedora-45:
  amd64:
    url: https://dl.fedoraproject.org/pub/fedora/linux/releases/45/Cloud/x86_64/images/Fedora-Cloud-Base-Generic-45-1.4.x86_64.qcow2
    checksums: Fedora-Cloud-45-1.4-x86_64-CHECKSUM
  arm64:
    url: https://dl.fedoraproject.org/pub/fedora/linux/releases/45/Cloud/aarch64/images/Fedora-Cloud-Base-Generic-45-1.4.aarch64.qcow2
    checksums: Fedora-Cloud-45-1.4-aarch64-CHECKSUM

opensuse-leap-16.0:
  amd64:
    url: https://download.opensuse.org/distribution/leap/16.0/appliances/Leap-16.0-Minimal-VM.x86_64-Cloud.qcow2
    checksums: Leap-16.0-Minimal-VM.x86_64-Cloud.qcow2.sha256
  arm64:
    url: https://download.opensuse.org/distribution/leap/16.0/appliances/Leap-16.0-Minimal-VM.aarch64-Cloud.qcow2
    checksums: Leap-16.0-Minimal-VM.aarch64-Cloud.qcow2.sha256

opensuse-leap-16.1:
  amd64:
    url: https://download.opensuse.org/distribution/leap/16.1/appliances/Leap-16.1-Minimal-VM.x86_64-Cloud.qcow2
    checksums: Leap-16.1-Minimal-VM.x86_64-Cloud.qcow2.sha256
  arm64:
    url: https://download.opensuse.org/distribution/leap/16.1/appliances/Leap-16.1-Minimal-VM.aarch64-Cloud.qcow2
    checksums: Leap-16.1-Minimal-VM.aarch64-Cloud.qcow2.sha256

opensuse-tumbleweed:
  amd64:
    url: https://download.opensuse.org/tumbleweed/appliances/openSUSE-Tumbleweed-Minimal-VM.x86_64-Cloud.qcow2
    checksums: openSUSE-Tumbleweed-Minimal-VM.x86_64-Cloud.qcow2.sha256
  arm64:
    url: https://download.opensuse.org/ports/aarch64/tumbleweed/appliances/openSUSE-Tumbleweed-Minimal-VM.aarch64-Cloud.qcow2
    checksums: openSUSE-Tumbleweed-Minimal-VM.aarch64-Cloud.qcow2.sha256

rocky-9:
  amd64:
    url: https://dl.rockylinux.org/pub/rocky/9/images/x86_64/Rocky-9-GenericCloud-Base.latest.x86_64.qcow2
    checksums: Rocky-9-GenericCloud-Base.latest.x86_64.qcow2.CHECKSUM
  arm64:
    url: https://dl.rockylinux.org/pub/rocky/9/images/aarch64/Rocky-9-GenericCloud-Base.latest.aarch64.qcow2
    checksums: Rocky-9-GenericCloud-Base.latest.aarch64.qcow2.CHECKSUM

rocky-10:
  amd64:
    url: https://dl.rockylinux.org/pub/rocky/10/images/x86_64/Rocky-10-GenericCloud-Base.latest.x86_64.qcow2
    checksums: Rocky-10-GenericCloud-Base.latest.x86_64.qcow2.CHECKSUM
  arm64:
    url: https://dl.rockylinux.org/pub/rocky/10/images/aarch64/Rocky-10-GenericCloud-Base.latest.aarch64.qcow2
    checksums: Rocky-10-GenericCloud-Base.latest.aarch64.qcow2.CHECKSUM

ubuntu-24.04:
  amd64:
    url: https://cloud-images.ubuntu.com/releases/noble/release/ubuntu-24.04-server-cloudimg-amd64.img
    checksums: SHA256SUMS
  arm64:
    url: https://cloud-images.ubuntu.com/releases/noble/release/ubuntu-24.04-server-cloudimg-arm64.img
    checksums: SHA256SUMS

ubuntu-26.04:
  amd64:
    url: https://cloud-images.ubuntu.com/releases/resolute/release/ubuntu-26.04-server-cloudimg-amd64.img
    checksums: SHA256SUMS
  arm64:
    url: https://cloud-images.ubuntu.com/releases/resolute/release/ubuntu-26.04-server-cloudimg-arm64.img
    checksums: SHA256SUMS
