/**
 * Tests the link checker of the documentation site on a site of one handwritten page in a temporary folder.
 */
import * as fs from "node:fs"
import { tmpdir } from "node:os"
import * as path from "node:path"
import { expect, it, onTestFinished } from "vitest"
import { brokenLinks } from "../site/Links.ts"

it("reports missing pages, anchors and images, and links outside the base path, but no valid link", () => {
  const site = fs.mkdtempSync(path.join(tmpdir(), "effect-raft-site-"))
  onTestFinished(() => fs.rmSync(site, { recursive: true }))
  const validLinks = ["/base/", "index.html#here", "#here", "https://effect.website/"]
  // The page `index.html` exists, but the last link lacks the base path.
  const invalidLinks = ["/base/gone.html", "#gone", "/index.html"]
  const linkTags = [...validLinks, ...invalidLinks].map((link) => `<a class="x" href="${link}">`).join("")
  fs.writeFileSync(path.join(site, "index.html"), `<h1 id="here">${linkTags}<img src="gone.png">`)

  expect(brokenLinks(site, "/base/")).toEqual(
    [...invalidLinks, "gone.png"].map((link) => `index.html: ${link} leads nowhere`)
  )
})
