# Sourced by the launcher when an installation lacks the console, which is then built into the user's cache.
#
# An install script of the package cannot do this: if a package has one, `npm install --global` of its git URL leaves
# only a link to a deleted directory (https://github.com/npm/cli/issues/3692).

# The build tools go into source/node_modules; what the console imports is found one level up.
build_console() {
  tools=$("$node" -p 'const [file, ...names] = process.argv.slice(1);
    names.map((name) => `${name}@${require(file).devDependencies[name]}`).join(" ")' \
    "$package/package.json" vite svelte @sveltejs/vite-plugin-svelte uplot) || return
  modules=$package/node_modules
  [ -d "$modules/typebox" ] || modules=$package/..
  mkdir source && cd source &&
    cp -R "$package/nodes" "$package/shared" "$package/tsconfig.json" . &&
    echo '{"private":true,"type":"module"}' >package.json &&
    npm install --prefix . --no-global --no-save --no-package-lock --no-audit --no-fund --no-update-notifier \
      --loglevel=error --ignore-scripts --fetch-retries=0 $tools >/dev/null &&
    ln -s "$modules" ../node_modules &&
    NODE_ENV=production node_modules/.bin/vite build --logLevel error nodes/console
}

# Builds in a temporary directory, so that an interrupted or concurrent start never sees half of the console. The
# command's standard input and output are left alone.
cache_console() (
  mkdir -p "$console_cache" && work=$(mktemp -d "$console_cache/partial.XXXXXX") || exit
  trap 'rm -rf "$work"' EXIT
  trap 'exit 130' HUP INT TERM
  (cd "$work" && build_console) </dev/null >&2 && mv -f "$work/source/nodes/console/dist" "$console_cache/" 2>/dev/null
)

may_download() {
  [ "${MERIDIAN_NO_DOWNLOAD:-0}" = 0 ] && [ -n "$cache" ] && command -v npm >/dev/null
}

# Sets MERIDIAN_CONSOLE_DIR if it can. A node runs without its console too.
provide_console() {
  checksum=$(cd "$package" && find package.json nodes/console shared -type f -exec cat {} + | cksum)
  console_cache=$cache/console-${checksum%% *}
  if [ ! -d "$console_cache/dist" ] && may_download; then
    echo "meridian: building the web console into $console_cache, once; MERIDIAN_NO_DOWNLOAD=1 turns this off" >&2
    cache_console || true
  fi
  if [ -d "$console_cache/dist" ]; then
    export MERIDIAN_CONSOLE_DIR="$console_cache/dist"
  else
    echo "meridian: the web console is not built; going on without it" >&2
  fi
}
