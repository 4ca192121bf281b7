import * as fs from "node:fs"
import { tmpdir } from "node:os"
import * as path from "node:path"
import { expect, it, onTestFinished } from "vitest"
import { brokenLinks } from "../site/Links.ts"

it("finds missing pages, anchors and images, and links that ignore the base path", () => {
  const site = fs.mkdtempSync(path.join(tmpdir(), "effect-raft-site-"))
  onTestFinished(() => fs.rmSync(site, { recursive: true }))
  const good = ["/base/", "index.html#here", "#here", "https://effect.website/"]
  const bad = ["/base/gone.html", "#gone", "/index.html"]
  const links = [...good, ...bad].map((link) => `<a class="x" href="${link}">`).join("")
  fs.writeFileSync(path.join(site, "index.html"), `<h1 id="here">${links}<img src="gone.png">`)
  expect(brokenLinks(site, "/base/")).toEqual(
    [...bad, "gone.png"].map((link) => `index.html: ${link} leads nowhere`)
  )
})
