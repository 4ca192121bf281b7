import { globSync, readFileSync } from "node:fs"
import { expect, it } from "vitest"
import { folder, pages } from "../reference/main.ts"
import { groups } from "../reference/Settings.ts"
import { packages, read } from "../reference/Source.ts"

it("docs/reference has the current settings, limits, metrics and errors", () => {
  for (const [name, text] of Object.entries(pages()))
    expect(readFileSync(`${folder}/${name}`, "utf8"), "run `pnpm docs:reference`").toBe(text)
})

it("the reference has a table for each interface of options in a public module", () => {
  const listed = new Set(groups.flatMap(([, , ...sources]) => sources.map((source) => source.join(" "))))
  const declared = globSync("!(cli)/src/*.ts", { cwd: packages }).flatMap((path) =>
    Array.from(
      read(path).matchAll(/^export interface (\w*Options)\b/gm),
      ([, name]) => `${path.replaceAll("\\", "/")} ${name}`
    )
  )
  // The table of `makeService` names the options of `makeOnDisk`. The contract suites
  // are for authors of a storage or an engine.
  expect(declared.filter((name) => !listed.has(name)).toSorted()).toEqual([
    "testing/src/OnDiskStateMachineContract.ts ContractOptions",
    "testing/src/RaftStorageContract.ts ContractOptions",
    "testing/src/RaftTest.ts OnDiskOptions"
  ])
})
