/** Shows the page as a reader does: once for all tests in a browser. */
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as path from "node:path"
import * as readline from "node:readline"
import type { TestProject } from "vitest/node"

const root = path.resolve(import.meta.dirname, "../../../..")

export default async (project: TestProject): Promise<() => Promise<void>> => {
  // Prints the sizes, and fails if the page is too large.
  execFileSync(process.execPath, [path.join(root, "tools/build/learn.ts")], { stdio: "inherit" })
  const command = [path.join(root, "packages/cli/src/main.ts"), "learn", "--port", "0"]
  const server = spawn(process.execPath, command, { stdio: ["ignore", "pipe", "inherit"] })
  const ended = once(server, "close")
  for await (const line of readline.createInterface(server.stdout)) {
    const url = /^http:\S+/.exec(line)?.[0]
    if (url === undefined) continue
    project.provide("pageUrl", `${url}/`)
    return async () => {
      server.kill()
      await ended
    }
  }
  throw new Error("effect-raft learn has ended before it showed the page")
}
