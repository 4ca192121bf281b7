/**
 * Which links of a Markdown text are checked.
 */
import { assert, describe, it } from "@effect/vitest"
import { relink } from "../markdown/relink.ts"
import { relativeLinks } from "../markdown/relativeLinks.ts"
import { testLinks } from "../markdown/testLinks.ts"
import { webAddress } from "../markdown/webAddress.ts"

describe("relativeLinks", () => {
  it("finds paths, without their anchors", () => {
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

  it("leaves out URLs, anchors and code", () => {
    const text = "[a](https://effect.website) [b](#words) `[c](c.md)`\n```\n[d](d.md)\n```\n"
    assert.deepEqual(relativeLinks(text), [])
  })
})

describe("testLinks", () => {
  it("finds tests that are named, and no link to a file as a whole", () => {
    const text =
      "[a crash: a power failure](../test/crash.test.ts), [crash.test.ts](../test/crash.test.ts), [a b](c.md)"
    assert.deepEqual(testLinks(text), [
      { words: "a crash: a power failure", target: "../test/crash.test.ts" }
    ])
  })
})

describe("relink", () => {
  it("changes targets outside of code, keeps anchors and URLs, and leaves the text of a link without a target", () => {
    const text =
      "[`a`](a.md#b) ![c](c.png) [d e](d.ts) `[a](a.md)` [f](https://effect.website) [g](#g)\n```\n[a](a.md)\n```\n"
    assert.strictEqual(
      relink(text, (target) => (target === "d.ts" ? undefined : `../${target}`)),
      text.replace("a.md#b", "../a.md#b").replace("c.png", "../c.png").replace("[d e](d.ts)", "d e")
    )
  })
})

describe("webAddress", () => {
  const page = "https://example.com/owner/name"
  for (const remote of [
    page,
    `${page}.git`,
    "git@example.com:owner/name.git",
    "ssh://git@example.com:22/owner/name",
    "https://ci-token:secret@example.com/owner/name.git"
  ])
    it(`finds the page of ${remote}`, () => assert.strictEqual(webAddress(`${remote}\n`), page))

  it("keeps the port of a web server", () => {
    assert.strictEqual(
      webAddress("https://example.com:8443/owner/name.git"),
      "https://example.com:8443/owner/name"
    )
  })

  it("finds none for a directory, or without a remote", () => {
    for (const remote of ["/srv/name", "../name", "file:///srv/name", "C:/name", ""])
      assert.isUndefined(webAddress(remote))
  })
})
