/**
 * Checks that the generated pages in docs/reference keep up with the packages' sources. Both tests read the
 * real files of the repository.
 */
import { globSync, readFileSync } from "node:fs"
import { expect, it } from "vitest"
import { folder, pages } from "../reference/main.ts"
import { sections } from "../reference/Settings.ts"
import { packages, read } from "../reference/Source.ts"

it("the committed pages of settings, limits, metrics and errors equal freshly generated ones", () => {
  for (const [name, text] of Object.entries(pages()))
    expect(readFileSync(`${folder}/${name}`, "utf8"), "run `pnpm docs:reference`").toBe(text)
})

it("each options interface of a public module has a table of settings, with three known exceptions", () => {
  // Both collections hold strings such as "kv/src/Lock.ts Options".
  const documented = new Set(
    sections.flatMap(({ sources }) => sources.map(([file, name]) => `${file} ${name}`))
  )
  // The public modules are the files directly in the `src` of each package other than the CLI.
  const declared = globSync("!(cli)/src/*.ts", { cwd: packages }).flatMap((file) =>
    Array.from(
      read(file).matchAll(/^export interface (\w*Options)\b/gm),
      ([, name]) => `${file.replaceAll("\\", "/")} ${name}`
    )
  )

  // If a new interface appears here, add a section for it to `../reference/Settings.ts`.
  const undocumented = declared.filter((name) => !documented.has(name)).toSorted()
  expect(undocumented).toEqual([
    // These two configure contract test suites, which only the author of a storage or a storage engine runs.
    "testing/src/OnDiskStateMachineContract.ts ContractOptions",
    "testing/src/RaftStorageContract.ts ContractOptions",
    // The section on `RaftTest.makeService` describes these options of `makeOnDisk` in its text.
    "testing/src/RaftTest.ts OnDiskOptions"
  ])
})
