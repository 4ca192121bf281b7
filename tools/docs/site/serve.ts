/**
 * `pnpm run docs` builds the documentation site, serves it on 127.0.0.1 and opens it in a browser. The `run`
 * is needed, because `pnpm docs` is a built-in command of pnpm. The site's browser test also uses this
 * server.
 */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import * as path from "node:path"
import { baseOfEnvironment, build, site } from "./build.ts"

const contentTypes: Partial<Record<string, string>> = {
  ".html": "text/html",
  ".css": "text/css",
  ".js": "text/javascript",
  ".md": "text/plain; charset=utf-8",
  ".txt": "text/plain; charset=utf-8",
  ".svg": "image/svg+xml"
}

/**
 * Serves the built site below the URL path `base`, on a free port. Like a static host, it answers a request
 * for a folder with its `index.html`, and one for a missing file with `404.html`. The returned `url` is the
 * home page.
 */
export const serve = async (base: string) => {
  const server = createServer((request, response) => {
    const urlPath = path.posix.normalize(request.url!.split("?")[0]!).replace(/\/$/, "/index.html")
    const requested = path.join(site, urlPath.slice(base.length))
    const isInsideSite = urlPath.startsWith(base) && requested.startsWith(site + path.sep)
    const isFound = isInsideSite && fs.existsSync(requested) && fs.statSync(requested).isFile()
    const file = isFound ? requested : path.join(site, "404.html")
    response.writeHead(isFound ? 200 : 404, {
      "content-type": contentTypes[path.extname(file)] ?? "application/octet-stream"
    })
    response.end(fs.readFileSync(file))
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${base}` }
}

const openInBrowser = (url: string): void => {
  const openers: Partial<Record<NodeJS.Platform, string>> = { darwin: "open", win32: "explorer" }
  spawn(openers[process.platform] ?? "xdg-open", [url], { detached: true, stdio: "ignore" })
    .on("error", () => process.stdout.write("Open it in a browser\n"))
    .unref()
}

if (import.meta.main) {
  const base = baseOfEnvironment()
  await build(base)
  const { url } = await serve(base)
  process.stdout.write(`The documentation is at ${url} until Ctrl-C\n`)
  if (process.stdout.isTTY) openInBrowser(url)
}
