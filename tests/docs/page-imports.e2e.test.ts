/**
 * A web page can import `@effect-raft/web` by the package's name, and still gets no code of the server, which
 * would fail in a browser. The package achieves that with the export condition `browser`.
 *
 * The tests run the real Vite on a module of the page in examples/shop, and look at which modules it loads.
 * No browser is involved.
 */
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { afterAll, expect, it } from "@effect/vitest"
import { build, createServer, type InlineConfig } from "vite"

const root = resolve(import.meta.dirname, "../../examples/shop")
const cacheDir = mkdtempSync(join(tmpdir(), "effect-raft-vite-"))
afterAll(() => rmSync(cacheDir, { recursive: true }))

/** The module of the shop's page that imports `@effect-raft/web`. It uses only `MachineAtoms`. */
const pageModule = join(root, "page/atoms.ts")

const config: InlineConfig = { root, cacheDir, configFile: false, logLevel: "silent" }

/**
 * Whether a module's path or URL belongs to the server: one of our server modules, Effect's platform for
 * Node.js, or a built-in module of Node.js, for which Vite substitutes a stub named `browser-external`.
 */
const isServerCode = (id: string) =>
  /\/(MachineWeb|StaticFiles|WebServer|RaftNode)\.ts|platform-node|browser-external|^node:/.test(id)

/** Builds {@link pageModule} for production, and returns the paths of the modules that are in the bundle. */
const listBundledModules = async (plugins: InlineConfig["plugins"] = []) => {
  const result = await build({
    ...config,
    plugins,
    build: { write: false, minify: false, rolldownOptions: { input: pageModule } }
  })
  const builds = Array.isArray(result) ? result : [result]
  const files = builds.flatMap((each) => ("output" in each ? each.output : []))
  return files.flatMap((file) => (file.type === "chunk" ? file.moduleIds : []))
}

it("the development server, which removes no unused code, sends the page no module of the server", async () => {
  const server = await createServer({
    ...config,
    server: { middlewareMode: true, ws: false, watch: null, preTransformRequests: false },
    optimizeDeps: { noDiscovery: true }
  })
  const { client } = server.environments

  // Follow the imports as a browser would, except those of dependencies and of server code. The loop also
  // visits the URLs that it adds to the set.
  const urls = new Set(["/page/atoms.ts"])
  try {
    for (const url of urls) {
      if (url.includes("/node_modules/") || isServerCode(url)) continue
      await client.transformRequest(url)
      const module = await client.moduleGraph.getModuleByUrl(url)
      for (const imported of module!.importedModules) urls.add(imported.url)
    }
  } finally {
    await server.close()
  }

  expect([...urls].join()).toContain("MachineAtoms.ts")
  expect([...urls].filter(isServerCode)).toEqual([])
})

it("the production build has no module of the server, nor the HTTP client that the page does not use", async () => {
  const modules = await listBundledModules()
  expect(modules.join()).toContain("MachineAtoms.ts")
  expect(modules.filter((id) => isServerCode(id) || id.includes("MachineHttp"))).toEqual([])
})

it("a page that imports a module of the server fails to build", async () => {
  const code = 'import { WebServer } from "@effect-raft/web"\nconsole.log(WebServer)'
  // This Vite plugin loads the code above in place of the page's module.
  const replacePage = { name: "page", load: (id: string) => (resolve(id) === pageModule ? code : undefined) }
  await expect(listBundledModules([replacePage])).rejects.toThrow(/"WebServer" is not exported/)
})
