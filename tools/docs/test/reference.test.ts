import { readFileSync } from "node:fs"
import { expect, it } from "vitest"
import { file, reference } from "../reference/main.ts"

it("docs/reference.md has the current settings, limits, metrics and errors", () => {
  expect(readFileSync(file, "utf8"), "run `pnpm docs:reference`").toBe(reference())
})
