/**
 * One fault can hit all nodes, so no message may tell each of them to give up its data without a condition.
 */
import { expect, it } from "@effect/vitest"
import { globSync, readFileSync } from "node:fs"
import { join } from "node:path"

const packages = join(import.meta.dirname, "../../packages")
const advice =
  /rebuild (it|this node) on an empty|empty (its|both|one of|the node's)|directory aside|delete (its|the other|the node's) directory/i

it("all advice to empty or rebuild a node says that the other nodes must have a leader", () => {
  const lines = globSync("*/src/**/*.ts", { cwd: packages })
    .flatMap((file) => readFileSync(join(packages, file), "utf8").split("\n"))
    .filter((line) => advice.test(line) && !/^\s*(\/?\*|\/\/)/.test(line))
  expect(lines.length).toBeGreaterThan(5)
  expect(lines.filter((line) => !line.includes("ifOthersHaveLeader}"))).toEqual([])
})
