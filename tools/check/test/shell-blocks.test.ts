/**
 * Tests `checkForZsh`, which finds the lines in the docs' shell blocks that work in bash, but fail when a
 * reader pastes them into zsh. The check only reads the text, so no shell runs here.
 */
import { expect, it } from "@effect/vitest"
import { checkForZsh } from "../markdown/shellBlocks.ts"

it.each([
  "pnpm test   # the tests",
  // The apostrophe looks like the start of a quoted string, which must not hide the comment.
  "# Don't skip this\necho 'a'",
  "issue() { # ROLE NAME\n}"
])("%j is refused, because zsh has no comments at its prompt", (code) => {
  expect(checkForZsh(code)).toEqual([expect.stringContaining("comments")])
})

it.each(["curl http://127.0.0.1/kv?prefix=a", "helm install --set env[0].name=A", "rm data/*"])(
  "%j is refused with the advice to use quotes, because zsh takes a word of it for a file pattern",
  (code) => {
    expect(checkForZsh(code)).toEqual([expect.stringContaining("quotes")])
  }
)

it.each([
  // Single quotes, and a `#` in the middle of a word.
  "curl 'http://127.0.0.1/kv?prefix=a' http://127.0.0.1/#top",
  // Double quotes that span two lines and contain an escaped quote.
  'sql "SELECT *\n  FROM a -- # \\" ?"',
  // Arithmetic, variables and an escape.
  "echo $((2 * 3)) ${#nodes[@]} $? \\*",
  // The brackets of the shell's tests.
  "[ -f a ] && [[ -f b ]]",
  // A here-document.
  "cat > a <<'END'\n# [section]\nEND"
])("%j is accepted, because its special characters are harmless where they stand", (code) => {
  expect(checkForZsh(code)).toEqual([])
})
