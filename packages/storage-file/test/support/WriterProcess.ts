/** A real process that appends entry after entry to a store in real files. */
import * as Effect from "effect/Effect"
import { spawn } from "node:child_process"
import { fileURLToPath } from "node:url"
import { segmentBytes } from "./Stores.ts"

const child = fileURLToPath(new URL("./writer-child.ts", import.meta.url))

interface Writer {
  readonly kill: Effect.Effect<number>
}

/**
 * Starts a process that writes entry after entry, and waits until it has acknowledged `atLeast`. With `userId` the
 * process becomes that user before it opens the store.
 */
export const startWriter = (directory: string, atLeast: number, userId?: number) =>
  Effect.callback<Writer, Error>((resume) => {
    const process_ = spawn(
      process.execPath,
      [child, directory, String(segmentBytes), ...(userId === undefined ? [] : [String(userId)])],
      {
        stdio: ["ignore", "pipe", "pipe"]
      }
    )
    let acknowledged = 0
    let errors = ""
    let output = ""
    const kill = Effect.callback<number>((done) => {
      process_.once("close", () => done(Effect.succeed(acknowledged)))
      process_.kill("SIGKILL")
    })
    process_.stderr.on("data", (text) => (errors += text))
    process_.stdout.on("data", (text) => {
      const lines = (output + text).split("\n")
      output = lines.pop() ?? ""
      for (const line of lines) acknowledged = Number(line)
      if (acknowledged >= atLeast) resume(Effect.succeed({ kill }))
    })
    process_.once("exit", (code) =>
      resume(Effect.fail(new Error(`the writer ended with ${code}: ${errors}`)))
    )
    return Effect.sync(() => process_.kill("SIGKILL"))
  })
