# Makes the container image, without a container engine and without root.
# shellcheck shell=bash disable=SC2154 # `build` sets the variables.

# The Debian package of a file. dpkg may know it with or without /usr.
package_of() {
    local path
    path=$(realpath "$1")
    { dpkg-query --search "$path" || dpkg-query --search "${path#/usr}"; } 2>/dev/null |
        sed -n '/^diversion/!s/: .*//p' ||
        fail "$1 belongs to no package, so its licence is unknown; use cli/dist/Dockerfile"
}

# add_system ROOT: a shell, the usual commands, libraries and CAs, from this machine's packages.
add_system() {
    local root=$1 cas=/usr/share/ca-certificates/mozilla libraries file applet package packages=(ca-certificates)
    # The distribution's libraries come first, because a newer compiler beside it brings its own libgcc_s.
    local ldd=(env -u LD_PRELOAD "LD_LIBRARY_PATH=/lib/$machine-linux-gnu" ldd)
    libraries=$("${ldd[@]}" /bin/bash /bin/nc.openbsd "$binary" "$gssapi" | grep -oP '/\S+(?= \(0x)')
    # ldd fails for a static busybox.
    libraries+=" $("${ldd[@]}" /bin/busybox 2>&1 | grep -oP '/\S+(?= \(0x)' || true)"
    # The binary loads the Kerberos library only when it needs it, so ldd does not list it.
    for file in /bin/bash /bin/busybox /bin/nc.openbsd "$gssapi" $libraries; do
        [ ! -e "$root$file" ] || continue
        install -D "$file" "$root$file"
        packages+=("$(package_of "$file")")
    done
    # As in Confluent's image. Other shells drop variables with a dash, as in SCRAM-SHA-512.
    ln -s bash "$root/usr/bin/sh"
    # Many health checks run `nc -z`, which Debian's busybox lacks.
    ln -s nc.openbsd "$root/usr/bin/nc"
    for applet in $(/bin/busybox --list); do
        [ -e "$root/usr/bin/$applet" ] || ln -s busybox "$root/usr/bin/$applet"
    done
    # Not this machine's bundle, which may hold private CAs.
    awk 1 "$cas"/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
    # Vulnerability scanners read these two, and they identify the source of the GPL's programs.
    copy -L /etc/os-release "$root/etc"
    for package in "${packages[@]}"; do
        dpkg-query --status "$package" >"$root/var/lib/dpkg/status.d/${package%:*}"
        file=/usr/share/doc/${package%:*}/copyright
        install -D -m 644 "$file" "$root$file"
    done
    copy /usr/share/common-licenses "$root/usr/share"
    {
        echo "The image has unchanged files of these source packages of the distribution in /etc/os-release."
        echo "Their licences are in /usr/share/doc. These commands download their source:"
        dpkg-query --show --showformat 'apt-get source ${source:Package}=${source:Version}\n' "${packages[@]}" | sort -u
    } >"$root/usr/share/doc/odradek/IMAGE-SOURCES"
}

# link_script ROOT NAME TARGET: provides one of Kafka's scripts at Apache's path and at Confluent's.
link_script() {
    ln -sfr "$1$3" "$1/opt/kafka/bin/$2.sh"
    ln -sfr "$1$3" "$1/usr/bin/$2"
}

# Writes the root file system to $work/layer.tar.
stage_layer() {
    local root=$work/image directory script
    [ ! -e "$work/layer.tar" ] || return 0
    copy "$dist/image" "$root"
    mkdir -p "$root"/{dev,proc,sys,run,tmp,etc/ssl/certs,etc/kafka/secrets,mnt/shared/config,opt/kafka/bin} \
        "$root"/{usr/share/doc,var/lib/kafka/data,var/lib/dpkg/status.d}
    chmod 1777 "$root/tmp"
    for directory in bin sbin lib lib64; do
        mkdir -p "$root/usr/$directory"
        ln -s "usr/$directory" "$root/$directory"
    done
    cp -a "$work/prefix/bin/odradek" "$root/usr/bin"
    cp -a "$work/prefix/share/doc/odradek" "$root/usr/share/doc"
    add_system "$root"
    grep -oP '^kafka-[a-z-]+(?=\))' "$root/usr/libexec/missing-script" | while read -r script; do
        link_script "$root" "$script" /usr/libexec/missing-script
    done
    for script in $(kafka_scripts); do
        link_script "$root" "$script" /usr/bin/odradek
    done
    ln -sr "$root"/etc/kafka/docker/{bash-config,launch} "$root/etc/confluent/docker"
    # Testcontainers writes this file into the working directory.
    touch "$root/zookeeper.properties"

    # Group 0 may write too, because OpenShift runs an image as a random user of that group.
    local writable=(./etc/confluent ./etc/kafka ./mnt/shared/config ./opt/kafka ./var/lib/kafka ./zookeeper.properties)
    pack -cf "$work/layer.tar" -C "$root" --anchored "${writable[@]/#/--exclude=}" .
    pack -rf "$work/layer.tar" -C "$root" --owner=1000 --mode=g+w "${writable[@]}"
}

make_rootfs() {
    stage_layer
    cp "$work/layer.tar" "$work/out/rootfs.tar"
}

# The image's settings as JSON. They come from the Dockerfile, so that both ways give the same image.
image_settings() {
    sed '1,/^FROM scratch/d' "$dist/Dockerfile" | jq -Rs '
        def each($word): split("\n")[] | select(startswith($word + " ")) | ltrimstr($word + " ");
        {
            User: each("USER"),
            Env: [each("ENV")],
            WorkingDir: each("WORKDIR"),
            Cmd: (each("CMD") | fromjson),
            ExposedPorts: ([{(each("EXPOSE")): {}}] | add),
            Volumes: ([{(each("VOLUME") | fromjson[]): {}}] | add)
        }'
}

# add_blob TYPE: stores standard input in the image, and prints its descriptor.
add_blob() {
    local sum
    sum=$(tee "$work/blob" | sha256sum | cut -d ' ' -f 1)
    jq -n --arg type "$1" --arg sum "$sum" --argjson size "$(stat -c %s "$work/blob")" \
        '{mediaType: "application/vnd.oci.image.\($type)", digest: "sha256:\($sum)", $size}'
    mv "$work/blob" "$work/oci/blobs/sha256/$sum"
}

make_image() {
    local oci=$work/oci sum layer config manifest
    stage_layer
    mkdir -p "$oci/blobs/sha256"
    sum=$(sha256sum <"$work/layer.tar" | cut -d ' ' -f 1)
    layer=$(gzip -n <"$work/layer.tar" | add_blob layer.v1.tar+gzip)
    config=$(image_settings | jq --arg architecture "$architecture" --arg sum "$sum" \
        --arg version "$version" --arg commit "$commit" '
        (env.SOURCE_DATE_EPOCH | tonumber | todate) as $created | {
            $created, $architecture, os: "linux",
            config: (.Labels = {
                "org.opencontainers.image.title": "odradek",
                "org.opencontainers.image.version": $version,
                "org.opencontainers.image.revision": $commit
            }),
            rootfs: {type: "layers", diff_ids: ["sha256:\($sum)"]},
            history: [{$created, created_by: "cli/dist/build"}]
        }' | add_blob config.v1+json)
    manifest=$(jq --argjson layer "$layer" '{
        schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", config: ., layers: [$layer]
    }' <<<"$config" | add_blob manifest.v1+json)
    # containerd looks a local image up by the long form of the name `odradek`.
    jq --arg version "$version" '{schemaVersion: 2, manifests: [.annotations = {
        "io.containerd.image.name": "docker.io/library/odradek:\($version)",
        "org.opencontainers.image.ref.name": $version
    }]}' <<<"$manifest" >"$oci/index.json"
    echo '{"imageLayoutVersion": "1.0.0"}' >"$oci/oci-layout"
    # Docker without containerd's image store reads only this file.
    jq --argjson layer "$layer" --arg version "$version" '
        def file: "blobs/" + (.digest | sub(":"; "/"));
        [{Config: file, RepoTags: ["odradek:\($version)"], Layers: [$layer | file]}]
    ' <<<"$config" >"$oci/manifest.json"
    pack -cf "$work/out/odradek-$version-$architecture.oci.tar" -C "$oci" oci-layout index.json manifest.json blobs
}
