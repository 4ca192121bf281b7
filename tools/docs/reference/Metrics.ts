/** Every metric that a package defines, with the description that `/metrics` shows. */
import { globSync } from "node:fs"
import { packages, read } from "./Source.ts"
import { code, table } from "./Table.ts"

const definition =
  /Metric\.(?:counter|gauge|histogram|timer)\(\s*"(\w+)"(?:,\s*\{\s*description:\s*"(.*?)")?/g

/** The metrics of Raft come first, and then the others of the core. */
const rankOf = (file: string): number =>
  file.endsWith("RaftMetrics.ts") ? 0 : file.startsWith("core") ? 1 : 2

export const metrics = (): string =>
  table(
    ["metric", "meaning"],
    globSync("*/src/**/*.ts", { cwd: packages })
      .toSorted((a, b) => rankOf(a) - rankOf(b) || (a < b ? -1 : 1))
      .flatMap((file) =>
        Array.from(read(file).matchAll(definition), ([, name, description]) => {
          if (description === undefined) throw new Error(`${name} in packages/${file} has no description`)
          return [code(name!), description]
        })
      )
  )
