/** Tests the checks of links and mentions on a made-up repository, which has two pages and a source. */
import { assert, describe, it } from "@effect/vitest"
import { findAnchors } from "../markdown/anchors.ts"
import { checkLinks, checkMentions, indexPages } from "../markdown/references.ts"

const texts: Readonly<Record<string, string>> = {
  "docs/README.md": "# Index\n",
  "docs/guides/backup.md": "# Backups\n\n## Check it\n"
}
const pages = indexPages(Object.keys(texts), (file) => texts[file]!)

describe("findAnchors", () => {
  const anchorsIn = (...lines: ReadonlyArray<string>) => Array.from(findAnchors(lines.join("\n")))

  it("drops a heading's punctuation, and the targets of its links", () => {
    assert.deepEqual(anchorsIn("## 1. Don't call `a_b.c`, or [I/O](io.md)"), ["1-dont-call-a_bc-or-io"])
  })

  it("numbers repeated headings", () => {
    assert.deepEqual(anchorsIn("# Limits", "## Limits", "## Limits"), ["limits", "limits-1", "limits-2"])
  })

  it("takes no comment in a code block for a heading", () => {
    assert.deepEqual(anchorsIn("```ini", "# A comment", "```", "# Title"), ["title"])
  })
})

describe("checkLinks", () => {
  const exists = (file: string) => pages.has(file) || ["docs", "src/a.ts"].includes(file)
  const check = (link: string) => checkLinks("docs/guides/backup.md", `[text](${link})`, pages, exists)

  it.each(["#check-it", "../README.md#index", "..#index", "../../src/a.ts#L3", "https://a.example/b.md#c"])(
    "accepts %s",
    (link) => assert.deepEqual(check(link), [])
  )

  it.each([
    ["gone.md#index", "gone.md leads nowhere"],
    ["#index", "docs/guides/backup.md has no heading #index"],
    ["../README.md#check-it", "docs/README.md has no heading #check-it"],
    ["..#check-it", "docs has no heading #check-it"]
  ])("reports %s", (link, problem) => assert.deepEqual(check(link), [`docs/guides/backup.md: ${problem}`]))
})

describe("checkMentions", () => {
  const check = (text: string) => checkMentions("alerts.yaml", text, pages)

  it.each([
    "See docs/guides/backup.md#check-it.",
    "(guides/backup.md)",
    "../../docs/README.md",
    "node_modules/effect-raft/docs/README.md",
    "node_modules/effect/AGENTS.md",
    "https://a.example/b.md",
    "forge.md.sha256"
  ])("accepts %s", (text) => assert.deepEqual(check(text), []))

  it.each([
    ["See docs/backup.md.", "there is no page docs/backup.md"],
    ["up.md", "there is no page up.md"],
    ["node_modules/effect-raft/docs/gone.md", "there is no page docs/gone.md"],
    ["guides/backup.md#index", "guides/backup.md has no heading #index"]
  ])("reports %s", (text, problem) => assert.deepEqual(check(text), [`alerts.yaml: ${problem}`]))
})
