/**
 * Tests the functions that find and rewrite the links of our Markdown files, and the one that finds the
 * repository's web page. They all work on strings, so none of the linked files has to exist.
 */
import { assert, describe, it } from "@effect/vitest"
import { relink } from "../markdown/relink.ts"
import { relativeLinks } from "../markdown/relativeLinks.ts"
import { testLinks } from "../markdown/testLinks.ts"
import { webAddress } from "../markdown/webAddress.ts"

describe("relativeLinks", () => {
  it("returns the paths of links and images, without their anchors", () => {
    assert.deepEqual(relativeLinks("[a](docs/a.md) and ![b](b.png), [c](../c.ts#L3)"), [
      "docs/a.md",
      "b.png",
      "../c.ts"
    ])
  })

  it("finds a link whose text is code", () => {
    assert.deepEqual(relativeLinks("[`step`](raft/consensus/Transition.ts)"), [
      "raft/consensus/Transition.ts"
    ])
  })

  it("leaves out URLs, links within the page, and links inside code", () => {
    const text = "[a](https://effect.website) [b](#words) `[c](c.md)`\n```\n[d](d.md)\n```\n"
    assert.deepEqual(relativeLinks(text), [])
  })
})

describe("testLinks", () => {
  it("finds a link that quotes a test's title, but none that only names a test file or leads elsewhere", () => {
    const text = [
      "[a crash: a power failure](../test/crash.test.ts)",
      "[crash.test.ts](../test/crash.test.ts)",
      "[a b](c.md)"
    ].join(", ")
    assert.deepEqual(testLinks(text), [
      { words: "a crash: a power failure", target: "../test/crash.test.ts" }
    ])
  })
})

describe("relink", () => {
  it("rewrites relative links, turns one without a new target into text, and leaves URLs and code alone", () => {
    // The page is copied into a subfolder, and `d.ts` is not available to the copy.
    const toNewTarget = (target: string) => (target === "d.ts" ? undefined : `../${target}`)
    const links = "[`a`](a.md#b) ![c](c.png) [d e](d.ts)"
    const rewrittenLinks = "[`a`](../a.md#b) ![c](../c.png) d e"
    // Inline code, a URL, a link within the page, and a code block.
    const unchanged = "`[a](a.md)` [f](https://effect.website) [g](#g)\n```\n[a](a.md)\n```\n"

    assert.strictEqual(relink(`${links} ${unchanged}`, toNewTarget), `${rewrittenLinks} ${unchanged}`)
  })
})

describe("webAddress", () => {
  const page = "https://example.com/owner/name"
  const remotes = [
    page,
    `${page}.git`,
    "git@example.com:owner/name.git",
    "ssh://git@example.com:22/owner/name",
    "https://ci-token:secret@example.com/owner/name.git"
  ]
  for (const remote of remotes) {
    it(`finds the web page of the remote ${remote}`, () => {
      // Git prints the remote with a line break at its end.
      assert.strictEqual(webAddress(`${remote}\n`), page)
    })
  }

  it("keeps the port of a web server", () => {
    assert.strictEqual(
      webAddress("https://example.com:8443/owner/name.git"),
      "https://example.com:8443/owner/name"
    )
  })

  it("returns undefined if the remote is a directory or is empty", () => {
    for (const remote of ["/srv/name", "../name", "file:///srv/name", "C:/name", ""])
      assert.isUndefined(webAddress(remote))
  })
})
