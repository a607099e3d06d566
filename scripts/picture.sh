#!/usr/bin/env bash
# Runs the demonstration, and draws its output as the README's picture, examples/demo.svg.
#   scripts/picture.sh
#   scripts/picture.sh OUTPUT    draws the output in this file, and runs nothing
set -euo pipefail
output="${1:+$(realpath "$1")}"
cd "$(dirname "$0")/.."

command='cargo run -p raft-kv -- demo'
picture="$(mktemp examples/demo.XXXXXX)"
trap 'rm -f "$picture"' EXIT

# The name of the data directory differs in each run, so its line is left out.
{
  printf '$ %s\n' "$command"
  if [ -n "$output" ]; then cat "$output"; else $command; fi
} | awk '
  /^data and logs of the nodes: / { next }
  {
    gsub(/&/, "\\&amp;"); gsub(/</, "\\&lt;"); gsub(/>/, "\\&gt;")
    text[++lines] = $0
    if ($0 != "") last = lines
    if (length($0) > widest) widest = length($0)
  }
  END {
    width = int(widest * 7.9) + 32
    height = last * 19 + 28
    printf "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"%d\" height=\"%d\">\n", width, height
    print "<title>The output of the demonstration</title>"
    print "<rect width=\"100%\" height=\"100%\" rx=\"8\" fill=\"#161b22\"/>"
    print "<g font-family=\"ui-monospace,SFMono-Regular,Menlo,Consolas,monospace\" font-size=\"13\" fill=\"#e6edf3\">"
    for (line = 1; line <= last; line++)
      if (text[line] != "")
        printf "<text x=\"16\" y=\"%d\" xml:space=\"preserve\">%s</text>\n", line * 19 + 12, text[line]
    print "</g>"
    print "</svg>"
  }' >"$picture"
chmod 644 "$picture"
mv "$picture" examples/demo.svg
