# shellcheck shell=bash
# Downloads and verifies the files that ci/release has written, where no verified `trilith` exists yet. Needs curl, jq and
# ssh-keygen.

# The namespace of the manifest's signature.
namespace=trilith-release
# shellcheck disable=SC2034  # used by the commands that source this file
static_tool=trilith-linux-amd64 demo_archive=demo-linux-amd64.tar.zst

# refuse TEXT…: prints an error, and exits.
refuse() {
    say "$*" >&2
    exit 1
}

# public_key FILE: prints the key in the file, without its comment.
public_key() {
    grep -sm1 -oE '^ssh-ed25519 [A-Za-z0-9+/=]+' "$1" || refuse "cannot read a public key in $1: it must begin with ssh-ed25519"
}

# is_signed FOLDER KEY: succeeds if this public key has signed the manifest in the folder.
is_signed() {
    ssh-keygen -Y verify -n $namespace -I publisher -f <(echo "publisher $2") -s "$1/manifest.json.sig" \
        <"$1/manifest.json" &>/dev/null
}

# fetch URL FILE BYTES: downloads a file of at most this size.
fetch() {
    curl --fail --silent --show-error --location --proto =http,https --connect-timeout 60 --speed-time 60 --retry 2 \
        --max-filesize "$3" --output "$2" --url "$1" || refuse "cannot download $1: check the address, and try again"
}

# fetch_manifest URL FOLDER KEY: downloads the manifest, and verifies its signature.
fetch_manifest() {
    local name
    mkdir -p "$2"
    for name in manifest.json manifest.json.sig; do fetch "${1%/}/$name" "$2/$name" $((1 << 20)); done
    is_signed "$2" "$3" || refuse "the manifest at $1 is changed, or signed by another key: check the address and the key"
    [[ $(jq .format "$2/manifest.json") == 1 ]] || refuse "the manifest at $1 has a newer format: update this checkout"
}

# manifest_age FOLDER: prints the days since the date of the manifest.
manifest_age() { jq '(now - (.date | fromdate)) / 86400 | floor' "$1/manifest.json"; }

# matches_manifest FOLDER NAME FILE: succeeds if the file has the digest that the folder's manifest lists for this name.
matches_manifest() {
    [[ $(sha256sum <"$3") == "$(jq -r --arg name "$2" '.files[$name].sha256' "$1/manifest.json")  -" ]]
}

# fetch_listed URL FOLDER NAME: downloads a file of the verified manifest in the folder. It gets its name once it is verified.
fetch_listed() {
    local size
    size=$(jq -e --arg name "$3" '.files[$name].size' "$2/manifest.json") || refuse "the manifest at $1 does not list $3"
    fetch "${1%/}/$3" "$2/unverified" "$size"
    matches_manifest "$2" "$3" "$2/unverified" ||
        refuse "$3 does not match the signed manifest, so it was changed or damaged: try again, or use another address"
    mv "$2/unverified" "$2/$3"
}
