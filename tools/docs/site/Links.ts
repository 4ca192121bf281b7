/**
 * Checks the links and images of the built documentation site. `build.ts` uses this instead of VitePress's
 * own check, which ignores anchors. Links to other sites are not checked.
 */
import * as fs from "node:fs"
import * as path from "node:path"

/** A made-up origin against which links are resolved. A link that ends up at another origin is external. */
const origin = "http://site"

/**
 * Returns a message for each link or image whose file or anchor does not exist. `site` is the folder of the
 * built site, and `base` is the URL path at which it will be served, with a slash at both ends.
 *
 * Links into the API reference (`api`) and the interactive Raft tutorial (`learn`) are checked, but the links
 * on those pages, which VitePress does not build, are not.
 */
export const brokenLinks = (site: string, base: string): ReadonlyArray<string> =>
  fs.globSync("**/*.html", { cwd: site, exclude: ["api/**", "learn/**"] }).flatMap((page) =>
    linksIn(fs.readFileSync(path.join(site, page), "utf8"))
      .filter((link) => {
        const url = new URL(link, origin + base + page)
        return url.origin === origin && !targetExists(url, site, base)
      })
      .map((link) => `${page}: ${link} leads nowhere`)
  )

/** The distinct targets of a page's links and images. */
const linksIn = (html: string): ReadonlyArray<string> => {
  const links = Array.from(html.matchAll(/<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"/g), ([, link]) => link!)
  return Array.from(new Set(links))
}

/**
 * Whether the site has the file that `url` names and, if `url` has an anchor, an element with that id in it.
 */
const targetExists = (url: URL, site: string, base: string): boolean => {
  if (!url.pathname.startsWith(base)) return false
  const name = decodeURIComponent(url.pathname).replace(/\/$/, "/index.html").slice(base.length)
  const file = path.join(site, name)
  if (!fs.existsSync(file)) return false
  const anchor = decodeURIComponent(url.hash.slice(1))
  return anchor === "" || fs.readFileSync(file, "utf8").includes(` id="${anchor}"`)
}
