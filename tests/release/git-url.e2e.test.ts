/**
 * Installs the packages from a git URL of this checkout, in empty projects outside it, with the commands of
 * the README. The URL gives the last commit, so **commit a change before you test it**. The tests need the
 * npm registry, for other people's packages.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { pathToFileURL } from "node:url"
import template from "../../examples/shop/package.json" with { type: "json" }
import { root, scenario, temporaryDirectory } from "../support/Command.ts"
import { blocksOf } from "../support/ShellBlocks.ts"
import { shell } from "./Registry.ts"

/** For each package, pnpm installs the whole workspace and compiles a part of it. */
const timeoutMillis = 900_000

/** Creates an empty project, and runs the README's block that installs this folder of `packages` in it. */
const installAsInReadme = Effect.fnUntraced(function* (folder: string) {
  const directory = yield* temporaryDirectory
  NodeFs.writeFileSync(NodePath.join(directory, "package.json"), '{ "type": "module" }')
  const block = blocksOf("README.md").find(({ code }) => code.includes(`#path:packages/${folder}`))!
  yield* shell(directory, `set -e\nREPO="git+${pathToFileURL(root).href}"\n${block.code}`)
  return directory
})

/** If the counter's types were `any`, the compiler would report that the expected error is missing. */
const wrongCall = `import { Counter } from "./Counter.ts"
// @ts-expect-error
Counter.use((counter) => counter.Increment({ by: "2" }))
`

scenario(
  "with two libraries from a git URL, the README's counter runs, and its calls have types",
  () =>
    Effect.gen(function* () {
      const directory = yield* installAsInReadme("core")
      for (const file of ["Counter.ts", "readme-layers.ts"])
        NodeFs.copyFileSync(NodePath.join(root, "docs/snippets", file), NodePath.join(directory, file))
      expect(yield* shell(directory, "node readme-layers.ts")).toMatch(/^2$/m)

      NodeFs.writeFileSync(NodePath.join(directory, "wrong-call.ts"), wrongCall)
      yield* shell(directory, `npx -y pnpm@12 add -D @types/node@${template.devDependencies["@types/node"]}`)
      yield* shell(
        directory,
        `${NodePath.join(root, "node_modules/.bin/tsc")} --noEmit --strict --skipLibCheck --module nodenext ` +
          "--target es2025 --types node --allowImportingTsExtensions *.ts"
      )
    }),
  timeoutMillis
)

scenario(
  "the CLI from a git URL creates a project that takes our packages from local files, and passes its tests",
  () =>
    Effect.gen(function* () {
      const project = NodePath.join(yield* installAsInReadme("cli"), "shop")
      yield* shell(project, "npm install --prefer-offline --no-audit")
      const lockFile = NodeFs.readFileSync(NodePath.join(project, "package-lock.json"), "utf8")
      expect(lockFile).toContain("file:vendor/effect-raft-core")
      // A package from a registry would appear as NAME/-/ARCHIVE.
      expect(lockFile).not.toMatch(/effect-raft(\/[\w-]+)?\/-\//)
      expect(yield* shell(project, "npm test")).toMatch(/Tests +\d+ passed/)
    }),
  timeoutMillis
)
