/**
 * Searches the packages' sources for messages that advise an operator to give up a node's data.
 *
 * The same fault can hit every node, and an operator who followed such advice on each would lose the
 * cluster's last copy. So the message must include the condition `ifOthersHaveLeader` of ErrorText.ts, on the
 * same source line as the advice.
 */
import { expect, it } from "@effect/vitest"
import { globSync, readFileSync } from "node:fs"
import { join } from "node:path"

const packages = join(import.meta.dirname, "../../packages")

/** The known wordings of that advice. */
const advice =
  /rebuild (it|this node) on an empty|empty (its|both|one of|the node's)|directory aside|delete (its|the other|the node's) directory/i

const isComment = (line: string) => /^\s*(\/?\*|\/\/)/.test(line)

it("all advice to empty or rebuild a node says that the other nodes must have a leader", () => {
  const adviceLines = globSync("*/src/**/*.ts", { cwd: packages })
    .flatMap((file) => readFileSync(join(packages, file), "utf8").split("\n"))
    .filter((line) => advice.test(line) && !isComment(line))
  // If the messages were reworded so that the pattern missed them, the test would otherwise check nothing.
  expect(adviceLines.length).toBeGreaterThan(5)
  // The brace is the end of an interpolation in a template literal.
  const withoutCondition = adviceLines.filter((line) => !line.includes("ifOthersHaveLeader}"))
  expect(withoutCondition).toEqual([])
})
