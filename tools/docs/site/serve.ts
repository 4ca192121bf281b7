/**
 * `pnpm run docs`: builds the site, serves it on 127.0.0.1 and opens it. Without `run`, pnpm takes its own
 * command `docs`.
 */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as fs from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import * as path from "node:path"
import { baseOfEnvironment, build, site } from "./build.ts"

const types: Partial<Record<string, string>> = {
  ".html": "text/html",
  ".css": "text/css",
  ".js": "text/javascript",
  ".md": "text/plain; charset=utf-8",
  ".txt": "text/plain; charset=utf-8",
  ".svg": "image/svg+xml"
}

/** Serves the files below `base`, as a static host does, on a free port. */
export const serve = async (base: string) => {
  const server = createServer((request, response) => {
    const name = path.posix.normalize(request.url!.split("?")[0]!).replace(/\/$/, "/index.html")
    const wanted = path.join(site, name.slice(base.length))
    const isFound =
      name.startsWith(base) &&
      wanted.startsWith(site + path.sep) &&
      fs.existsSync(wanted) &&
      fs.statSync(wanted).isFile()
    const file = isFound ? wanted : path.join(site, "404.html")
    response.writeHead(isFound ? 200 : 404, {
      "content-type": types[path.extname(file)] ?? "application/octet-stream"
    })
    response.end(fs.readFileSync(file))
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${base}` }
}

if (import.meta.main) {
  const base = baseOfEnvironment()
  await build(base)
  const { url } = await serve(base)
  process.stdout.write(`The documentation is at ${url} until Ctrl-C\n`)
  const programs: Partial<Record<NodeJS.Platform, string>> = { darwin: "open", win32: "explorer" }
  if (process.stdout.isTTY)
    spawn(programs[process.platform] ?? "xdg-open", [url], { detached: true, stdio: "ignore" })
      .on("error", () => process.stdout.write("Open it in a browser\n"))
      .unref()
}
