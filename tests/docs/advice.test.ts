/**
 * Searches the packages' messages and the manual for advice that could cost an operator the last correct copy
 * of the data.
 *
 * The same fault can hit every node, and an operator who followed such advice on each would lose the
 * cluster's last copy. So a message that advises a rebuild must include the condition `ifOthersHaveLeader` of
 * ErrorText.ts, on the same source line as the advice.
 *
 * Two damaged nodes can also outvote the healthy one, so a node that has stopped may be the only one that is
 * right. Its data must therefore be set aside, and never deleted.
 */
import { expect, it } from "@effect/vitest"
import { globSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { shellBlocks } from "../../tools/check/markdown/shellBlocks.ts"

const root = join(import.meta.dirname, "../..")

const readAll = (...patterns: Array<string>) =>
  globSync(patterns, { cwd: root }).map((file) => readFileSync(join(root, file), "utf8"))

/** The known wordings of the advice to rebuild a node. */
const advice = /rebuild (it|this node|the node)\b.*(empty|aside)|(directory|database) aside/i

const isComment = (line: string) => /^\s*(\/?\*|\/\/)/.test(line)

const codeLines = readAll("packages/*/src/**/*.ts")
  .flatMap((source) => source.split("\n"))
  .filter((line) => !isComment(line))

const pages = readAll("docs/{concepts,guides,reference,tutorials}/**/*.md", "deploy/**/*.{md,txt}")

it("all advice to rebuild a node says that the other nodes must have a leader", () => {
  const adviceLines = codeLines.filter((line) => advice.test(line))
  // If the messages were reworded so that the pattern missed them, the test would otherwise check nothing.
  expect(adviceLines.length).toBeGreaterThan(5)
  // The brace is the end of an interpolation in a template literal.
  const withoutCondition = adviceLines.filter((line) => !line.includes("ifOthersHaveLeader}"))
  expect(withoutCondition).toEqual([])
})

/** The known wordings of the advice to delete a node's data. */
const deletion =
  /\b(delete|remove|empty) (both )?(its|their|the|this node's|the node's|Raft's|`\w+`'s) (old |copied |`data` )?(director(y|ies)|volumes?|data\b(?! that))|\brm -rf? \S*data|delete `\/data/gi

it("no message and no page tells an operator to delete a node's data", () => {
  // A sentence of the manual may continue on the next line.
  const texts = [...codeLines, ...pages.map((page) => page.replaceAll(/\s+/g, " "))]
  expect(texts.flatMap((text) => text.match(deletion) ?? [])).toEqual([])
})

it("every block that deletes a pod's claim first makes Kubernetes retain its volume", () => {
  const blocks = pages
    .flatMap((page) => shellBlocks(page))
    .map(({ code }) => code)
    // A drill's claims are deleted by their label, and have only a copy of the data.
    .filter((code) => /delete pvc (?!--selector raft=copy)/.test(code))
  expect(blocks.length).toBeGreaterThan(0)
  expect(blocks.filter((code) => !/"Retain".*&&\s+kubectl delete pvc/.test(code))).toEqual([])
})
