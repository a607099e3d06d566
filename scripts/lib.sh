# shellcheck shell=bash
# Sourced by .ci/run and the scripts of this folder: what they need from the machine.

cache_directory="${RAFT_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/raft}"
tools_directory="$cache_directory/tools"
# Debian has nginx and HAProxy in /usr/sbin, which is only on the PATH of root.
export PATH="$PATH:$tools_directory/bin:/usr/sbin"

fail() {
  printf '\nFAILED: %s\n' "$*" >&2
  exit 1
}

# The right toolchain and a linker, or one line that says how to get them.
need_toolchain() {
  command -v cargo >/dev/null || fail "cargo is missing: install Rust from https://rustup.rs"
  command -v cc >/dev/null || fail "a C compiler is missing: install one (Debian: apt-get install gcc)"
}

# `cargo fmt` and `cargo clippy` are parts of the toolchain that a minimal installation lacks.
need_component() {
  cargo "$2" --version >/dev/null 2>&1 && return
  command -v rustup >/dev/null || fail "$1 is missing: install it with your Rust toolchain"
  echo "installing $1"
  rustup component add "$1" || fail "$1 is missing: run 'rustup component add $1'"
}

# apt_install PACKAGE...: fails without root or without apt.
apt_install() {
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || return 1
  echo "installing with apt-get: $*"
  apt-get update -qq && apt-get install -y -qq --no-install-recommends "$@"
}

# need_package PROGRAM DEBIAN_PACKAGE...
need_package() {
  local program="$1"
  shift
  command -v "$program" >/dev/null && return
  apt_install "$@" || true
  command -v "$program" >/dev/null || fail "$program is missing: install it (Debian: apt-get install $*)"
}

# need_tool PROGRAM VERSION CONDA_PACKAGE FALLBACK_COMMAND...
# Prefers the build of conda-forge, because compiling a tool takes minutes.
need_tool() {
  local program="$1" version="$2" package="$3"
  shift 3
  command -v "$program" >/dev/null && return
  echo "installing $program $version into $tools_directory/bin"
  mkdir -p "$tools_directory/bin"
  local prefix="$tools_directory/conda/$package-$version"
  if command -v micromamba >/dev/null &&
    micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "$package=$version"; then
    ln -sf "$prefix/bin/$program" "$tools_directory/bin/$program"
  else
    "$@" || true
  fi
  command -v "$program" >/dev/null || fail "$program is missing: install version $version, and put it on the PATH"
}

# cargo_install CRATE VERSION
cargo_install() {
  env -u CARGO_TARGET_DIR cargo install --locked --root "$tools_directory" --version "$2" "$1"
}

# go_install PACKAGE VERSION
go_install() {
  GOBIN="$tools_directory/bin" go install "$1@v$2"
}

have_libclang() {
  # libclang-cpp is another library, and of no use here.
  [ -n "${LIBCLANG_PATH:-}" ] ||
    compgen -G '/usr/lib/llvm-*/lib/libclang.so*' >/dev/null ||
    compgen -G '/usr/lib/llvm-*/lib/libclang-[0-9]*.so*' >/dev/null ||
    compgen -G '/usr/lib/*/libclang-[0-9]*.so*' >/dev/null
}

install_libclang() {
  if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    apt-get update -qq
    apt-get install -y -qq --no-install-recommends libclang1-14 libclang-common-14-dev ||
      apt-get install -y -qq --no-install-recommends libclang-dev
  elif command -v python3 >/dev/null; then
    python3 -m pip install -q --no-deps --target "$cache_directory/libclang" libclang==18.1.1
  fi
}

# RocksDB is written in C++, and its Rust bindings are generated with libclang. Nothing else here needs
# either, so they are looked for only when some crate of the lock file is built on RocksDB.
need_rocksdb() {
  grep -q '^name = "librocksdb-sys"$' Cargo.lock || return 0
  need_package c++ g++
  need_libclang
  # The wheel has no headers of its own; with a packaged libclang the flag does no harm.
  export BINDGEN_EXTRA_CLANG_ARGS="${BINDGEN_EXTRA_CLANG_ARGS:--I$(cc -print-file-name=include)}"

  if [ -z "${ROCKSDB_COMPILE:-}" ] && { [ -n "${ROCKSDB_LIB_DIR:-}" ] || use_prebuilt_rocksdb; }; then
    echo "RocksDB is linked from $ROCKSDB_LIB_DIR"
    return
  fi

  # With a compiler cache, the second profile and the next clone cost a minute.
  command -v ccache >/dev/null && export CXX="${CXX:-ccache c++}"
  echo "RocksDB is built from source, once, which takes long: see docs/build/backends.md"
}

# Selects conda-forge's build of the RocksDB version that the lock file bundles. Fails if there is none to be had.
use_prebuilt_rocksdb() {
  [ "$(uname)" = Linux ] && command -v micromamba >/dev/null || return 1

  local version
  version="$(sed -n '/^name = "librocksdb-sys"$/{n;s/.*+\(.*\)"/\1/p;}' Cargo.lock)"
  local prefix="$tools_directory/conda/rocksdb-$version"

  # The search path gets only RocksDB and its dependencies, because every program of the tests inherits it.
  if [ ! -d "$prefix/link" ]; then
    micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "rocksdb=$version" || return 1
    mkdir -p "$prefix/link.new"
    ln -sf "$prefix"/lib/librocksdb.so* "$prefix/link.new"
    ldd "$prefix/lib/librocksdb.so" | sed -n 's/.* => \(.*\) (0x.*/\1/p' | grep -F "$prefix/" |
      xargs -d '\n' ln -sf -t "$prefix/link.new" || return 1
    mv "$prefix/link.new" "$prefix/link"
  fi

  export ROCKSDB_LIB_DIR="$prefix/link"
  export LD_LIBRARY_PATH="$prefix/link${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
}

need_libclang() {
  local wheel="$cache_directory/libclang/clang/native"
  [ -e "$wheel" ] && export LIBCLANG_PATH="${LIBCLANG_PATH:-$wheel}"
  have_libclang && return
  echo "installing libclang, which RocksDB's bindings need"
  install_libclang || true
  [ -e "$wheel" ] && export LIBCLANG_PATH="$wheel"
  have_libclang || fail "libclang is missing: run 'apt-get install libclang-dev' and start again"
}

need_nextest() {
  need_tool cargo-nextest 0.9.132 cargo-nextest cargo_install cargo-nextest 0.9.132
}

need_deny() {
  need_tool cargo-deny 0.19.0 cargo-deny cargo_install cargo-deny 0.19.0
}

# The tests of a group's page use Chromium.
need_browser() {
  need_package chromedriver chromium chromium-driver
}

# The tests of the alerts use promtool. It is only unpacked, because installing Debian's package starts a server.
need_promtool() {
  command -v promtool >/dev/null && return
  echo "unpacking promtool into $tools_directory/bin"
  mkdir -p "$tools_directory/bin"
  local scratch
  scratch="$(mktemp -d)"
  (
    cd "$scratch" && command -v apt-get >/dev/null || exit
    [ "$(id -u)" != 0 ] || apt-get update -qq
    # Before Debian 13, it is part of the server's package.
    apt-get download -qq promtool 2>/dev/null || apt-get download -qq prometheus
    dpkg-deb -x ./*.deb . && mv usr/bin/promtool "$tools_directory/bin"
  ) || true
  rm -rf "$scratch"
  command -v promtool >/dev/null || fail "promtool is missing: install Prometheus, and put promtool on the PATH"
}

# The tests of the transport `grpc` use these proxies. Debian's Caddy is too old to inherit a socket, and Go cannot install Traefik.
need_proxies() {
  need_server nginx
  need_server haproxy
  need_tool traefik 3.7.1 traefik false
  need_tool caddy 2.11.2 caddy go_install github.com/caddyserver/caddy/v2/cmd/caddy 2.11.2
}

# need_server PROGRAM: unpacks it like promtool, and installs only the libraries that it needs.
need_server() {
  local program="$1" scratch libraries
  "$program" -v >/dev/null 2>&1 && return
  echo "unpacking $program into $tools_directory/bin"
  mkdir -p "$tools_directory/bin"
  scratch="$(mktemp -d)"
  (
    cd "$scratch" && command -v apt-get >/dev/null || exit
    [ "$(id -u)" != 0 ] || apt-get update -qq
    apt-get download -qq "$program"
    dpkg-deb -x ./*.deb . && mv "usr/sbin/$program" "$tools_directory/bin"
    read -ra libraries < <(dpkg-deb -f ./*.deb Depends | grep -oE '\blib[^ ,]+' | xargs)
    "$program" -v >/dev/null 2>&1 || apt_install "${libraries[@]}"
  ) || true
  rm -rf "$scratch"
  "$program" -v >/dev/null 2>&1 || fail "$program is missing: install it (Debian: apt-get install $program)"
}

# The default settings make the next build quick, and this one slow. These take much less time for a single build.
# Backtraces then have function names, but no line numbers. No setting of a dependency changes, so those that the demo has
# compiled are reused.
choose_single_build() {
  export CARGO_INCREMENTAL="${CARGO_INCREMENTAL:-0}"
  export CARGO_PROFILE_TEST_DEBUG="${CARGO_PROFILE_TEST_DEBUG:-false}"
  # Windows cannot start a shell script as a program.
  case "$OSTYPE" in msys* | cygwin*) return ;; esac
  export RUSTC_WORKSPACE_WRAPPER="${RUSTC_WORKSPACE_WRAPPER-$PWD/scripts/rustc-wrapper.sh}"
}

# Many tests wait for timers, sockets or other processes, so more of them run at once than there are cores.
choose_test_threads() {
  local cores
  cores="$(nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)"
  export RUST_TEST_THREADS="${RUST_TEST_THREADS:-$((cores + 6))}"
  export NEXTEST_TEST_THREADS="${NEXTEST_TEST_THREADS:-$RUST_TEST_THREADS}"
}

# choose_steps [STEP...]: replaces the array `steps` by these, if any are named. Each is a function step_NAME of the caller, as is `usage`.
choose_steps() {
  local step
  for step in "$@"; do
    case "$step" in -h | --help) usage && exit ;; esac
    declare -F "step_$step" >/dev/null || { usage >&2 && fail "there is no step '$step'"; }
  done
  # shellcheck disable=SC2034 # The caller reads it.
  [ $# = 0 ] || steps=("$@")
}

say() {
  printf '\n[%s] %s\n' "$(date +%H:%M:%S)" "$*"
}
