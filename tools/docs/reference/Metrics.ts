/** Every metric that a package defines, with the description that `/metrics` shows. */
import { globSync } from "node:fs"
import { packages, read } from "./Source.ts"
import { code, table } from "./Table.ts"

const definition =
  /Metric\.(?:counter|gauge|histogram|timer)\(\s*"(\w+)"(?:,\s*\{\s*description:\s*"(.*?)")?/g

export const metrics = (): string =>
  table(
    ["metric", "meaning"],
    globSync("*/src/**/*.ts", { cwd: packages })
      .toSorted((a, b) => Number(b.startsWith("core")) - Number(a.startsWith("core")) || (a < b ? -1 : 1))
      .flatMap((file) =>
        Array.from(read(file).matchAll(definition), ([, name, description]) => {
          if (description === undefined) throw new Error(`${name} in packages/${file} has no description`)
          return [code(name!), description]
        })
      )
  )
