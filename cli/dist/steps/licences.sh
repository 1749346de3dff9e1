# Collects the licences of everything that is compiled into the binary.
# shellcheck shell=bash disable=SC2154 # `build` sets the variables.

# One line for each crate: name, version, licence, authors, directory.
list_crates() {
    local used
    # `cargo metadata` alone would add what only tests and benchmarks use.
    used=$(cargo tree --locked -p odradek --edges normal --prefix none --color never | cut -d ' ' -f 1,2)
    cargo metadata --locked --format-version 1 --filter-platform "$machine-unknown-linux-gnu" |
        jq -r --arg used "$used" '
            .packages[] | select(.source and ("\(.name) v\(.version)" | IN($used | split("\n")[])))
            | [.name, .version, .license // "unknown",
               (.authors | if . == [] then "not named" else join(", ") end),
               (.manifest_path | rtrimstr("/Cargo.toml"))]
            | @tsv' | sort
}

# Searches all levels, because bundled C code (liburing, mimalloc, zstd, BoringSSL) has its own files.
licence_files() {
    find "$1" -regextype posix-extended -type f ! -name '*.rs' ! -path "$1/*/debian/*" \
        -iregex '.*/((un)?licen[cs]e|copying|copyright|notice)(s/[^/]*|[^/]*)' -printf '%P\n' | sort
}

# print_text TITLE FILE: prints a text only once, because a hundred crates have the same.
print_text() {
    local sum
    sum=$(sha256sum <"$2")
    printf '\n---- %s\n\n' "$1"
    if [ -n "${printed[$sum]:-}" ]; then
        echo "The same text as ${printed[$sum]}, above."
    else
        printed[$sum]=$1
        cat "$2"
    fi
}

# print_standard_texts CRATE EXPRESSION: for a crate that names its licence but lacks the text.
print_standard_texts() {
    local id
    for id in ${2//[\/()]/ }; do
        case $id in OR | AND | WITH) continue ;; esac
        [ -e "$rust_docs/licenses/$id.txt" ] ||
            fail "the crate $1 has no licence file, and $rust_docs/licenses has no text for $id; use a version that has one"
        print_text "$1: the standard text of $id" "$rust_docs/licenses/$id.txt"
    done
}

print_licences() {
    local crates name release licence authors directory texts text
    local -A printed=()
    crates=$(list_crates)
    echo "The odradek binary is built from these crates, unchanged, and the C code that they bundle."
    echo "Where a permissive licence is offered beside the GPL or LGPL, it uses the permissive one."
    echo "RUST-LICENSES.html covers Rust's standard library."
    while IFS=$'\t' read -r name release licence authors directory; do
        printf '\n==== %s %s\n\nLicence: %s\nAuthors: %s\n' "$name" "$release" "$licence" "$authors"
        echo "Source: https://crates.io/crates/$name/$release"
        texts=$(licence_files "$directory")
        grep -qE '^[^/]+$' <<<"$texts" || print_standard_texts "$name $release" "$licence"
        while read -r text; do
            [ -z "$text" ] || print_text "$name $release: $text" "$directory/$text"
        done <<<"$texts"
    done <<<"$crates"
}
