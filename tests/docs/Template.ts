/**
 * Lets tests build the _template_, which is the application that `effect-raft init` creates. Its source is
 * examples/shop.
 *
 * The published SQLite package has the programs of its child process and its worker threads built in. The
 * workspace's package does not, so a bundle that is built from it needs a plugin that adds them.
 */
import * as NodeFs from "node:fs"
import manifest from "../../examples/shop/package.json" with { type: "json" }
import * as Command from "../support/Command.ts"

const quotedPluginUrl = JSON.stringify(import.meta.resolve("../../tools/build/sqlite-programs.ts"))

const rolldownConfig = `import { sqlitePlugin } from ${quotedPluginUrl}
export default { input: "src/node.ts", plugins: [sqlitePlugin] }`

/**
 * The template's build command, extended by the configuration that `copyTo` writes. It ends with the call of
 * Rolldown, which therefore gets the flag.
 */
export const buildScript = `${manifest.scripts.build} --config workspace.mjs`

/**
 * Copies the template into a directory that uses the workspace's packages, and adds the plugin to its build.
 */
export const copyTo = (directory: string): void => {
  NodeFs.cpSync(`${Command.root}/examples/shop`, directory, { recursive: true })
  NodeFs.writeFileSync(`${directory}/workspace.mjs`, rolldownConfig)
  const scripts = { ...manifest.scripts, build: buildScript }
  NodeFs.writeFileSync(`${directory}/package.json`, JSON.stringify({ ...manifest, scripts }))
}
