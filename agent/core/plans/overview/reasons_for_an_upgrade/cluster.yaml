nodes: 3
observed:
  newest_release: 2026.12.2-0
  vitals:
    1:
      release_age: 5000000
      fixes: {release: 2026.12.1-0, checked: 1795200000, updates: 9, security: [glibc, linux, openssl, qemu, sudo]}
    2: {}
    3: {}
