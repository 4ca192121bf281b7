import * as NodeFs from "node:fs"
import manifest from "../../examples/shop/package.json" with { type: "json" }
import * as Command from "../support/Command.ts"

const plugin = JSON.stringify(import.meta.resolve("../../tools/build/sqlite-programs.ts"))

const config = `import { sqlitePlugin } from ${plugin}
export default { input: "src/node.ts", plugins: [sqlitePlugin] }`

export const buildScript = `${manifest.scripts.build} --config workspace.mjs`

/**
 * Copies the template of `init` into a directory that uses the workspace's packages. Its build gets the
 * plugin that adds the programs of the SQL child process and threads, which only the published package has
 * built in.
 */
export const copyTo = (directory: string): void => {
  NodeFs.cpSync(`${Command.root}/examples/shop`, directory, { recursive: true })
  NodeFs.writeFileSync(`${directory}/workspace.mjs`, config)
  const scripts = { ...manifest.scripts, build: buildScript }
  NodeFs.writeFileSync(`${directory}/package.json`, JSON.stringify({ ...manifest, scripts }))
}
