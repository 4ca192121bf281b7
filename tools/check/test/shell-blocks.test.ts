import { expect, it } from "@effect/vitest"
import { checkForZsh } from "../markdown/shellBlocks.ts"

it.each([
  ["pnpm test   # the tests", "comments"],
  ["# Don't skip this\necho 'a'", "comments"],
  ["issue() { # ROLE NAME\n}", "comments"],
  ["curl http://127.0.0.1/kv?prefix=a", "quotes"],
  ["helm install --set env[0].name=A", "quotes"],
  ["rm data/*", "quotes"]
])("%j is refused, because zsh reads it differently", (code, advice) => {
  expect(checkForZsh(code)).toEqual([expect.stringContaining(advice)])
})

it.each([
  "curl 'http://127.0.0.1/kv?prefix=a' http://127.0.0.1/#top",
  'sql "SELECT *\n  FROM a -- # \\" ?"',
  "echo $((2 * 3)) ${#nodes[@]} $? \\*",
  "[ -f a ] && [[ -f b ]]",
  "cat > a <<'END'\n# [section]\nEND"
])("%j is accepted", (code) => {
  expect(checkForZsh(code)).toEqual([])
})
