/** Standard output on a full disk, or without a reader, and standard input from a directory. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as ClusterPlan from "../src/cluster/ClusterPlan.ts"
import * as Ports from "../src/cluster/Ports.ts"
import * as Command from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as InProcess from "../../../tests/support/InProcess.ts"
import * as Serving from "../../../tests/support/Serving.ts"

/**
 * Only Linux has a device that is always full. Elsewhere the output is open only for reading, so each write
 * fails too.
 */
const [redirect, errorCode] =
  process.platform === "linux" ? ["> /dev/full", "ENOSPC"] : ["1< /dev/null", "EBADF"]
const onFullDisk = { shell: `exec "$@" ${redirect}` }
const error = /^effect-raft: standard output cannot be written: .*$/gm

describe("a command whose output cannot be written", () => {
  Command.scenario(
    "fails and reports the error, but without a message if the reader has closed the pipe",
    () =>
      Effect.gen(function* () {
        const [place] = yield* Serving.nodeSpecs(1)
        yield* InProcess.serve(place!)
        const endpoint = ["--endpoint", place!.url]
        yield* Http.requestKey("PUT", place!.url, "big", new Uint8Array(900_000))

        const commands = [
          ["get", "big"],
          ["status", ...LongTimeouts.clientFlags],
          ["member", "list", "--json"]
        ]
        for (const command of commands) {
          const { code, stderr } = yield* Command.run([...command, ...endpoint], "", onFullDisk)
          expect([command, code, stderr.match(error)]).toEqual([
            command,
            1,
            [expect.stringContaining(errorCode)]
          ])
        }

        const file = NodePath.join(yield* Command.temporaryDirectory, "value")
        const shell = `trap "" XFSZ; ulimit -f 500; exec "$@" > ${file}`
        const partial = yield* Command.run(["get", "big", ...endpoint], "", { shell })
        expect(NodeFs.statSync(file).size).toBeGreaterThan(0)
        expect([partial.code, partial.stderr.match(error)]).toEqual([1, [expect.stringContaining("EFBIG")]])

        const headOnly = yield* Command.run(["get", "big", ...endpoint], "", {
          shell: '{ "$@"; echo "exit code $?" >&2; } | head -c 1'
        })
        expect(headOnly.stderr).toBe("exit code 141\n")
      })
  )
})

describe("a command whose reader has stopped reading", () => {
  /** Reports at the exit the largest number of bytes that waited to be written. */
  const preload = `data:text/javascript,${encodeURIComponent(`
    import { writeFileSync } from "node:fs"
    let most = 0
    const write = process.stdout.write.bind(process.stdout)
    process.stdout.write = (...args) => {
      const hasCapacity = write(...args)
      most = Math.max(most, process.stdout.writableLength)
      return hasCapacity
    }
    process.on("exit", () => writeFileSync(process.env.REPORT, String(most)))`)}`
  const valueBytes = 200_000

  Command.scenario("waits for it, and loses nothing", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      yield* InProcess.serve(place!)
      for (let at = 0; at < 15; at++) yield* Http.put(place!.url, `k/${at}`, "v".repeat(valueBytes))
      const env = { REPORT: NodePath.join(yield* Command.temporaryDirectory, "report") }
      // The reader begins to read two seconds after the first byte. The watch ends with a write to its closed
      // pipe.
      const shell = '"$@" | { dd bs=1 count=1 2> /dev/null; sleep 2; head -n 15; } | wc -l'
      for (const command of [["get"], ["watch", "--after", "0"]]) {
        const running = yield* Command.start([...command, "--prefix", "k/", "-e", place!.url], "", {
          env,
          preload,
          shell
        })
        yield* running.waitForOutput(/15/)
        yield* Http.put(place!.url, `k/${command[0]}`, "v")
        yield* running.ended
        expect(Number(NodeFs.readFileSync(env.REPORT, "utf8")), command[0]).toBeLessThan(2 * valueBytes)
      }
    })
  )
})

describe("a command that is done", () => {
  Command.scenario(
    "exits although something keeps the event loop alive, as a connection attempt that fetch has abandoned does",
    () =>
      Effect.gen(function* () {
        const preload = "data:text/javascript,setInterval(() => {}, 1000)"
        const { code, stdout } = yield* Command.run(["--version"], "", { preload })
        expect([code, stdout]).toEqual([0, expect.stringContaining("effect-raft")])
      })
  )
})

describe("a value from standard input", () => {
  Command.scenario("is refused if that is a directory, which Node reads as an empty file", () =>
    Effect.gen(function* () {
      const command = ["put", "k", "-", "-e", "http://127.0.0.1:1"]
      const { code, stderr } = yield* Command.run(command, "", { shell: 'exec "$@" < /' })
      expect([code, stderr]).toEqual([2, "effect-raft: Standard input is a directory; nothing was written\n"])
    })
  )
})

describe("a process that runs until it is stopped", () => {
  const answers = (url: string) =>
    Command.until(
      Http.request("PUT", `${url}/kv/k`, "v").pipe(
        Effect.map(({ status }) => status === 200),
        Effect.orElseSucceed(() => false)
      )
    )

  Command.scenario("continues without standard output, and reports this once", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      const node = yield* Command.start(["serve", ...place!.flags], "", onFullDisk)
      const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 1)))
      const directory = yield* Command.temporaryDirectory
      const flags = ["--nodes", "1", "--directory", directory, "--base-port", String(base)]
      const up = yield* Command.start(["up", ...flags, ...LongTimeouts.flagsFor(1)], "", onFullDisk)
      const urls = [place!.url, `http://127.0.0.1:${base + 101}`]
      for (const [at, program] of [node, up].entries()) {
        yield* Command.until(Effect.sync(() => program.stderr().includes("cannot be written")))
        yield* answers(urls[at]!)
        program.kill("SIGTERM")
        expect(yield* program.ended).toBe(0)
        expect(program.stderr().match(error)).toEqual([expect.stringContaining("continues without it")])
      }
    })
  )

  Command.scenario("continues if the file for its output and its log is on a full disk", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      const node = yield* Command.start(["serve", ...place!.flags], "", {
        shell: `${onFullDisk.shell} 2>&1`
      })
      yield* answers(place!.url)
      node.kill("SIGTERM")
      expect(yield* node.ended).toBe(0)
    })
  )
})
