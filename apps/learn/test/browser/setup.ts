/**
 * A global setup of the browser tests (see `vitest.config.ts`). It builds the learn page, and serves it with
 * `effect-raft learn`, as a reader would. The tests get its URL as `pageUrl`.
 */
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as path from "node:path"
import * as readline from "node:readline"
import type { TestProject } from "vitest/node"

const root = path.resolve(import.meta.dirname, "../../../..")

/** Returns the teardown, which stops the server. */
export default async (project: TestProject): Promise<() => Promise<void>> => {
  execFileSync(process.execPath, [path.join(root, "tools/build/learn.ts")], { stdio: "inherit" })
  const command = [path.join(root, "packages/cli/src/main.ts"), "learn", "--port", "0"]
  const server = spawn(process.execPath, command, { stdio: ["ignore", "pipe", "inherit"] })
  const ended = once(server, "close")
  // The operating system chooses the port, and the server prints its URL at the start of a line.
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
