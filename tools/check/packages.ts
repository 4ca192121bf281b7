/**
 * Packs each library and lints its tarball with publint. It needs the output of `tsc -b`. The package of the command
 * has only a bundle, which `packed.process.test.ts` runs.
 */
import { globSync } from "node:fs"
import * as path from "node:path"
import { publint } from "publint"
import { formatMessage } from "publint/utils"

const root = path.resolve(import.meta.dirname, "../..")

const lint = async (manifest: string): Promise<ReadonlyArray<string>> => {
  const pkgDir = path.join(root, path.dirname(manifest))
  const { messages, pkg } = await publint({ pkgDir, pack: "pnpm", level: "warning" })
  return messages.map((message) => `${manifest}: ${formatMessage(message, pkg) ?? message.code}`)
}

const manifests = globSync("packages/*/package.json", { cwd: root }).toSorted()
const problems = (await Promise.all(manifests.map(lint))).flat()
for (const line of problems) console.log(line)
console.log(`${manifests.length} packages, ${problems.length} problems`)
process.exitCode = problems.length === 0 ? 0 : 1
