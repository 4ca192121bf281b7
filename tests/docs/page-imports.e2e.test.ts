/** A page imports `@effect-raft/web` by its name, and Vite gives it no code of the server. */
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { afterAll, expect, it } from "@effect/vitest"
import { build, createServer, type InlineConfig } from "vite"

const root = resolve(import.meta.dirname, "../../examples/shop")
const cacheDir = mkdtempSync(join(tmpdir(), "effect-raft-vite-"))
afterAll(() => rmSync(cacheDir, { recursive: true }))

const config: InlineConfig = { root, cacheDir, configFile: false, logLevel: "silent" }
const isServerCode = (id: string) =>
  /\/(MachineWeb|StaticFiles|WebServer|RaftNode)\.ts|platform-node|browser-external|^node:/.test(id)

/** The modules that are left in a production build. */
const bundle = async (input: string, plugins: InlineConfig["plugins"] = []) => {
  const result = await build({
    ...config,
    plugins,
    build: { write: false, minify: false, rolldownOptions: { input } }
  })
  return [result]
    .flat()
    .flatMap((each) => ("output" in each ? each.output : []))
    .flatMap((file) => (file.type === "chunk" ? file.moduleIds : []))
}

it("the development server, which removes no unused code, sends the page no module of the server", async () => {
  const server = await createServer({
    ...config,
    server: { middlewareMode: true, ws: false, watch: null, preTransformRequests: false },
    optimizeDeps: { noDiscovery: true }
  })
  const { client } = server.environments
  const urls = new Set(["/page/atoms.ts"])
  try {
    for (const url of urls) {
      if (url.includes("/node_modules/") || isServerCode(url)) continue
      await client.transformRequest(url)
      for (const imported of (await client.moduleGraph.getModuleByUrl(url))!.importedModules)
        urls.add(imported.url)
    }
  } finally {
    await server.close()
  }
  expect([...urls].join()).toContain("MachineAtoms.ts")
  expect([...urls].filter(isServerCode)).toEqual([])
})

it("the production build has no module of the server, nor the HTTP client that the page does not use", async () => {
  const modules = await bundle(join(root, "page/atoms.ts"))
  expect(modules.join()).toContain("MachineAtoms.ts")
  expect(modules.filter((id) => isServerCode(id) || id.includes("MachineHttp"))).toEqual([])
})

it("a page that imports a module of the server fails to build", async () => {
  const code = 'import { WebServer } from "@effect-raft/web"\nconsole.log(WebServer)'
  const input = join(root, "page/atoms.ts")
  const replacePage = { name: "page", load: (id: string) => (resolve(id) === input ? code : undefined) }
  await expect(bundle(input, [replacePage])).rejects.toThrow(/"WebServer" is not exported/)
})
