/** Limits on the size of the documentation. To add a page, remove what is repeated or what no reader needs. */
import { globSync, readFileSync } from "node:fs"
import * as path from "node:path"
import { expect, it } from "vitest"
import { root } from "../site/Pages.ts"

const read = (file: string): string => readFileSync(path.join(root, file), "utf8")

it("the pages in docs have fewer than 45,000 words, counted as by `wc -w`", () => {
  const text = globSync("docs/**/*.md", { cwd: root }).map(read).join("\n")
  expect(text.match(/\S+/g)?.length).toBeLessThan(45_000)
})

it("the README has at most 150 lines", () => {
  expect(read("README.md").trimEnd().split("\n").length).toBeLessThanOrEqual(150)
})
