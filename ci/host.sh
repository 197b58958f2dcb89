# shellcheck shell=bash
# Common functions, which every command here loads: strict mode, the repository as working directory, progress lines,
# and the installation of missing packages. Needs Debian 12 or 13, root, Rust and Node.js.
set -euo pipefail
# Nodes in containers and the Debian package get files from here, which other users must be able to read.
umask 022
cd "$(dirname "${BASH_SOURCE[0]}")/.."

export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-never}
export DEBIAN_FRONTEND=noninteractive
# Property tests have the same cases in each run. PROPTEST_RNG_SEED=NUMBER selects others.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}

# say TEXT: prints a progress line with the time since the start.
say() { printf '[%4d s] %s\n' "$SECONDS" "$*"; }

# step TITLE COMMAND…: runs the command, and prints the title and the time that it took.
step() {
    local title=$1 start=$SECONDS
    shift
    say "$title"
    "$@"
    say "$title: done in $((SECONDS - start)) s"
}

# The exit status of a command that lacks packages and root.
only_root_can_install=77

# need_packages NAME…: installs missing Debian packages. Contacts the archive only if there are any.
need_packages() {
    local missing=() name
    for name in "$@"; do
        dpkg-query -W -f '${Status}\n' "$name" 2>/dev/null | grep -qx 'install ok installed' || missing+=("$name")
    done
    ((${#missing[@]})) || return 0
    [[ $EUID -eq 0 ]] || { say "missing packages, and only root can install them: ${missing[*]}"; return $only_root_can_install; }
    say "installing: ${missing[*]}"
    # Ignore other package sources that do not answer: the installation below fails if a package is missing.
    apt-get update -qq || say "apt-get update: not every source answered"
    apt-get install -y -qq -o DPkg::Lock::Timeout=600 --no-install-recommends "${missing[@]}" >/dev/null
}

# need_space GB: fails unless this much disk space is free for target/.
need_space() {
    local free
    mkdir -p target
    free=$(df --output=avail --block-size=1G target/ | tail -n 1)
    ((free >= $1)) && return
    say "too little disk space: target/ needs about $1 GB more, and $((free)) GB are free"
    return 1
}

# from_conda NAME: puts conda-forge's build of a program on the PATH. Fails on a host without micromamba.
from_conda() {
    local built=$PWD/target/conda/$1
    [[ -x $built/bin/$1 ]] || micromamba create --quiet --yes --prefix "$built" --channel conda-forge "$1" &>/dev/null || return 1
    # At the end, so that the libraries' programs in this folder replace none of the host.
    PATH=$PATH:$built/bin
}

# need_cargo_tool NAME: installs a cargo subcommand or another program in Rust, if it is missing. A host with micromamba gets
# conda-forge's build in seconds; any other compiles it from the registry.
need_cargo_tool() {
    case $1 in
        cargo-*) cargo "${1#cargo-}" --version >/dev/null 2>&1 && return ;;
        *) "$1" --version >/dev/null 2>&1 && return ;;
    esac
    if from_conda "$1"; then return; fi
    (
        # cargo removes the build folder of a tool, unless this variable names one.
        unset CARGO_TARGET_DIR
        # Compile without optimisation, which would take minutes on two cores, while the tool only runs for seconds.
        export CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_LTO=off CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16
        step "installing $1" cargo install --locked --quiet "$1"
    )
}

# missing_node: prints what to do, unless the host has the Node.js that the web page requires. Debian's is older.
missing_node() {
    local wanted found
    wanted=$(grep -oP '"node": *">=\K[0-9]+' agent/web/package.json)
    found=$(node --version 2>/dev/null) || true
    printf '%s\n' "v$wanted" "${found:-v0}" | sort --version-sort --check=quiet ||
        echo "Node.js $wanted or newer (found: ${found:-none}): get it from https://nodejs.org/en/download"
}

# need_node: fails without that Node.js.
need_node() {
    local missing
    missing=$(missing_node)
    [[ -z $missing ]] || { say "missing: $missing" && return 1; }
}

# need_web_tools: installs the tools that check and test the web page, unless they are up to date.
need_web_tools() {
    need_node
    [[ agent/web/node_modules/.package-lock.json -nt agent/web/package-lock.json ]] ||
        (cd agent/web && npm ci --ignore-scripts --loglevel=error)
}

# need_browser: installs everything for the tests of the web page.
need_browser() {
    need_packages chromium fonts-dejavu-core
    need_web_tools
}

# programs [CARGO ARGUMENT…]: builds all programs, or the selected ones. There are no examples, but asking for them makes
# cargo choose the same features of all crates as for tests. Without it, cargo compiles most crates twice.
# ci/simulate builds the simulator. Its features still count here, because the tests depend on it.
programs() {
    CARGO_TERM_QUIET=${CARGO_TERM_QUIET:-true} cargo build --workspace --exclude trilith-sim --examples --locked "${@:---bins}"
}

# programs_and_packages FOLDER: builds all programs, and meanwhile Debian's packages for the image in this folder. That work
# uses one core at most, and needs only the operator's tool.
programs_and_packages() {
    local packages
    programs --bin trilith
    # bash would make this job ignore Ctrl-C, and its lock would refuse the next build.
    env --default-signal=INT target/debug/trilith build --until packages --output "$1" &
    packages=$!
    programs || { kill "$packages"; return 1; }
    # The build of the image repeats a step that has failed, and reports it.
    wait "$packages" || true
}

# separately COMMAND…: runs a command that compiles in its own way, without the compiler settings of ci/test.
separately() { env -u RUSTC_WORKSPACE_WRAPPER -u CARGO_INCREMENTAL "$@"; }

# nextest COMMAND ARGUMENT…: runs cargo nextest, always on the whole workspace. For a single package, cargo would choose other
# features and compile everything again. The targets are named to include those that `cargo test` leaves out.
nextest() { cargo nextest "$1" --workspace --locked --lib --bins --test '*' "${@:2}"; }

# run_tests ARGUMENT…: runs cargo nextest and repeats its summary in the format of `cargo test`, so that CI logs have
# the same line for every kind of test. It includes the ignored tests, whose needs the caller provides.
run_tests() {
    # The errors of tests are clear without a backtrace, which would hide them.
    export RUST_LIB_BACKTRACE=0
    # cryptsetup is outside of the PATH of users.
    PATH=$PATH:/usr/sbin nextest run --color never --no-fail-fast --run-ignored all "$@" 2>&1 | repeat_summary
}

# repeat_summary: prints the output of nextest line by line, and repeats its summary in the format of `cargo test`.
# Summary [   1.234s] 12 tests run: 11 passed (1 slow), 1 failed, 3 skipped
repeat_summary() {
    local line took counts failed result
    while IFS= read -r line; do
        printf '%s\n' "$line"
        [[ $line =~ Summary\ \[\ *([0-9.]+)s\].*tests?\ run:\ (.*) ]] || continue
        took=${BASH_REMATCH[1]} counts=${BASH_REMATCH[2]}
        failed=$(($(count failed) + $(count 'exec failed') + $(count 'timed out')))
        result=ok
        ((failed == 0)) || result=FAILED
        printf 'test result: %s. %d passed; %d failed; 0 ignored; 0 measured; %d filtered out; finished in %ss\n' \
            "$result" "$(count passed)" "$failed" "$(count skipped)" "$took"
    done
}

# count WORD: prints the number before this word in $counts.
count() { [[ ", $counts" =~ ,\ ([0-9]+)\ $1 ]] && echo "${BASH_REMATCH[1]}" || echo 0; }

# The folder and the options of the image for tests. Without TRILITH_OPTIMISED=yes it has the programs in target/debug, so that
# nothing is compiled twice. A folder of its own keeps those out of media and releases, which read target/image.
images=$PWD/target/image image_options=()
[[ ${TRILITH_OPTIMISED:-} == yes ]] || images=$PWD/target/quick-image image_options=(--programs target/debug)

# newest_image: prints the path of the newest image for tests.
newest_image() {
    [[ ! -d $images ]] || find "$images" -maxdepth 1 -name '*.raw' -printf '%T@ %p\n' | sort -n | tail -n 1 | cut -d' ' -f2-
}

# build_with TRILITH ARGUMENT…: builds an image for tests. Programs without optimisation exceed the size limits (status 4).
build_with() { separately "$1" build "${@:2}" "${image_options[@]}" || [[ $? == 4 && ${TRILITH_OPTIMISED:-} != yes ]]; }

# build_image: builds the image for tests, unless it is up to date.
build_image() {
    step "image" build_with target/debug/trilith --output "$images"
    TRILITH_IMAGE=${TRILITH_IMAGE:-$(newest_image)}
    export TRILITH_IMAGE
}

# next_image TRILITH: builds the image again with a newer version, for tests of upgrades.
next_image() {
    local image version folder=$PWD/target/next-image
    image=$(newest_image)
    version=${image##*/trilith_}
    version=${version%.raw}.1
    # An image takes 3 GB, and an earlier one is not used again.
    mkdir -p "$folder"
    find "$folder" -type f ! -name "*trilith_$version.*" -delete
    step "image of a newer version" build_with "$1" --version "$version" --output "$folder"
    export TRILITH_NEXT_IMAGE=$folder/trilith_$version.raw
}

# old_image TRILITH: builds the image again with the packages of Debian's last point release, so that an upgrade from it
# includes all security updates since. TRILITH_OLD_IMAGE replaces it by another image.
old_image() {
    [[ -z ${TRILITH_OLD_IMAGE:-} ]] || return 0
    local version=2025.1.1-0
    step "image of Debian's last point release" "$1" build --point-release --version "$version" --output "$PWD/target/old-image"
    export TRILITH_OLD_IMAGE=$PWD/target/old-image/trilith_$version.raw
}

# guest_image: builds the Debian cloud image for VMs in tests, unless it is up to date.
guest_image() {
    local guest=target/guests/debian-13.qcow2
    need_packages e2fsprogs mtools
    mkdir -p target/guests
    [[ -f $guest && -z $(find tests/guest -newer "$guest") ]] || step "Debian cloud image" tests/guest/build "$guest"
}

# The disk of the demo's VM.
demo_disk=target/guests/demo.raw

demo_disk_is_outdated() { [[ ! -f $demo_disk || -n $(find tests/demo -newer $demo_disk) ]]; }

# The folder with the programs of a running `ci/demo --from`.
downloaded=${TRILITH_TARGET:-target}/demo/downloaded

# use_download: selects these programs, if the folder exists. By default they would use the checkout of their build.
use_download() {
    [[ -d $downloaded ]] || return 0
    TRILITH_PROGRAMS=$(realpath "$downloaded") TRILITH_TARGET=$(realpath "${TRILITH_TARGET:-target}")
    export TRILITH_PROGRAMS TRILITH_TARGET
}

# shellcheck disable=SC2034  # used by the commands that source this file
# Packages for tests/demo/build.
demo_disk_packages=(cpio mmdebstrap mtools syslinux xz-utils zstd)
# shellcheck disable=SC2034
# Packages for every build of the workspace: the linker for rustc, certificates for cargo, libvirt for the agent, and
# Ceph's libraries for trilith-rados and trilith-rbd.
build_packages=(build-essential ca-certificates git librados-dev librbd-dev libvirt-dev pkg-config)
# shellcheck disable=SC2034
# Packages for VMs and network namespaces in tests: the tools tree, and programs that run outside of it.
lab_packages=(mmdebstrap bubblewrap curl dnsmasq-base e2fsprogs fdisk iproute2 iputils-ping ipxe jq libfaketime nftables
    openssh-client openssl python3-aiosmtpd qemu-utils snmptrapd)
