/** Checks the links of the built site, with their anchors, which VitePress does not check. */
import * as fs from "node:fs"
import * as path from "node:path"

/**
 * One line for each link or image that leads nowhere. TypeDoc's pages and the learn page are only targets.
 */
export const brokenLinks = (site: string, base: string): ReadonlyArray<string> => {
  const origin = "http://site"
  const exists = (url: URL): boolean => {
    if (!url.pathname.startsWith(base)) return false
    const name = decodeURIComponent(url.pathname).replace(/\/$/, "/index.html").slice(base.length)
    const file = path.join(site, name)
    if (!fs.existsSync(file)) return false
    const id = decodeURIComponent(url.hash.slice(1))
    return id === "" || fs.readFileSync(file, "utf8").includes(` id="${id}"`)
  }
  return fs.globSync("**/*.html", { cwd: site, exclude: ["api/**", "learn/**"] }).flatMap((page) => {
    const html = fs.readFileSync(path.join(site, page), "utf8")
    const links = Array.from(html.matchAll(/<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"/g), ([, link]) => link!)
    return Array.from(new Set(links))
      .filter((link) => {
        const url = new URL(link, origin + base + page)
        return url.origin === origin && !exists(url)
      })
      .map((link) => `${page}: ${link} leads nowhere`)
  })
}
