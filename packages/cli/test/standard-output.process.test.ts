/**
 * How the CLI's process copes with unusual standard streams: output to a full disk, a reader that is slow or
 * has exited, and input from a directory. One test also checks that the process exits when it is done.
 *
 * The CLI is a real process, whose streams a shell script redirects. In these scripts, `"$@"` is the CLI's
 * command line.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as ExitCode from "../src/ExitCode.ts"
import * as ClusterPlan from "../src/cluster/ClusterPlan.ts"
import * as Ports from "../src/cluster/Ports.ts"
import * as Command from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import * as InProcess from "../../../tests/support/InProcess.ts"
import * as Serving from "../../../tests/support/Serving.ts"

/**
 * A redirection that makes each write to standard output fail, and the code of that error. Only Linux has a
 * device that is always full. Elsewhere, the output is opened only for reading.
 */
const failingOutput =
  process.platform === "linux"
    ? { redirect: "> /dev/full", errorCode: "ENOSPC" }
    : { redirect: "1< /dev/null", errorCode: "EBADF" }

/** The text on standard input. */
const noInput = ""

/** The options for a process whose standard output cannot be written. */
const onFullDisk = { shell: `exec "$@" ${failingOutput.redirect}` }

/** The lines in which the CLI reports that it cannot write its output, or `null` if there are none. */
const outputErrorsIn = (stderr: string) =>
  stderr.match(/^effect-raft: standard output cannot be written: .*$/gm)

describe("a command whose output cannot be written", () => {
  /** Starts a node with the key "big", and returns the flags that lead the CLI to it. */
  const serveBigValue = Effect.gen(function* () {
    const [spec] = yield* Serving.nodeSpecs(1)
    yield* InProcess.serve(spec!)
    // The value is larger than both the file size limit below and the buffer of a pipe.
    yield* Http.requestKey("PUT", spec!.url, "big", new Uint8Array(900_000))
    return ["--endpoint", spec!.url]
  })

  Command.scenario("fails with a message if the disk is full from the start", () =>
    Effect.gen(function* () {
      const endpoint = yield* serveBigValue
      const commands = [
        ["get", "big"],
        ["status", ...LongTimeouts.clientFlags],
        ["member", "list", "--json"]
      ]
      for (const command of commands) {
        const { code, stderr } = yield* Command.run([...command, ...endpoint], noInput, onFullDisk)
        expect(code, command[0]).toBe(ExitCode.failed)
        expect(outputErrorsIn(stderr), command[0]).toEqual([expect.stringContaining(failingOutput.errorCode)])
      }
    })
  )

  Command.scenario("fails with a message if only a part of the output fits", () =>
    Effect.gen(function* () {
      const endpoint = yield* serveBigValue
      // Files are limited to 500 blocks. With SIGXFSZ ignored, a write
      // beyond the limit fails with EFBIG instead of killing the process.
      const file = NodePath.join(yield* Command.temporaryDirectory, "value")
      const shell = `trap "" XFSZ; ulimit -f 500; exec "$@" > ${file}`
      const partial = yield* Command.run(["get", "big", ...endpoint], noInput, { shell })
      expect(NodeFs.statSync(file).size).toBeGreaterThan(0)
      expect(partial.code).toBe(ExitCode.failed)
      expect(outputErrorsIn(partial.stderr)).toEqual([expect.stringContaining("EFBIG")])
    })
  )

  Command.scenario(
    "exits silently with 141, as if killed by SIGPIPE, if its reader exits after one byte",
    () =>
      Effect.gen(function* () {
        const endpoint = yield* serveBigValue
        const headOnly = yield* Command.run(["get", "big", ...endpoint], noInput, {
          shell: '{ "$@"; echo "exit code $?" >&2; } | head -c 1'
        })
        expect(headOnly.stderr).toBe("exit code 141\n")
      })
  )
})

describe("a command whose reader pauses", () => {
  /**
   * A module that measures the peak of the bytes buffered for standard output. When the process exits, it
   * writes that number to the file that the variable REPORT names.
   */
  const preload = `data:text/javascript,${encodeURIComponent(`
    import { writeFileSync } from "node:fs"
    let peak = 0
    const write = process.stdout.write.bind(process.stdout)
    process.stdout.write = (...args) => {
      const hasCapacity = write(...args)
      peak = Math.max(peak, process.stdout.writableLength)
      return hasCapacity
    }
    process.on("exit", () => writeFileSync(process.env.REPORT, String(peak)))`)}`
  /** One value is more than a pipe holds. The commands print one line for each value. */
  const valueBytes = 200_000
  const valueCount = 15

  Command.scenario("waits instead of buffering its output, and loses no line", () =>
    Effect.gen(function* () {
      const [spec] = yield* Serving.nodeSpecs(1)
      yield* InProcess.serve(spec!)
      for (let index = 0; index < valueCount; index++)
        yield* Http.put(spec!.url, `k/${index}`, "v".repeat(valueBytes))
      const env = { REPORT: NodePath.join(yield* Command.temporaryDirectory, "report") }
      // The reader takes one byte, pauses for two seconds, reads a line for each value, and closes the pipe.
      // `wc` then prints how many lines have arrived.
      const shell = `"$@" | { dd bs=1 count=1 2> /dev/null; sleep 2; head -n ${valueCount}; } | wc -l`

      for (const command of [["get"], ["watch", "--after", "0"]]) {
        const running = yield* Command.start([...command, "--prefix", "k/", "-e", spec!.url], noInput, {
          env,
          preload,
          shell
        })
        yield* running.waitForOutput(new RegExp(String(valueCount)))
        // `watch` ends only when it writes to the closed pipe, so give it another change to print.
        yield* Http.put(spec!.url, `k/${command[0]}`, "v")
        yield* running.ended
        expect(Number(running.stdout()), "the number of lines that have arrived").toBe(valueCount)
        const peakBufferedBytes = Number(NodeFs.readFileSync(env.REPORT, "utf8"))
        expect(peakBufferedBytes, command[0]).toBeLessThan(2 * valueBytes)
      }
    })
  )
})

describe("a command that is done", () => {
  Command.scenario("exits although something keeps the event loop alive", () =>
    Effect.gen(function* () {
      // The timer stands in for a connection attempt that `fetch` has abandoned.
      const preload = "data:text/javascript,setInterval(() => {}, 1000)"
      const { code, stdout } = yield* Command.run(["--version"], noInput, { preload })
      expect([code, stdout]).toEqual([0, expect.stringContaining("effect-raft")])
    })
  )
})

describe("a value from standard input", () => {
  Command.scenario("is refused if the input is a directory", () =>
    Effect.gen(function* () {
      // Node reads a directory as an empty file, so `put` would otherwise write an empty value.
      const command = ["put", "k", "-", "-e", "http://127.0.0.1:1"]
      const { code, stderr } = yield* Command.run(command, noInput, { shell: 'exec "$@" < /' })
      expect([code, stderr]).toEqual([
        ExitCode.usage,
        "effect-raft: Standard input is a directory; nothing was written\n"
      ])
    })
  )
})

describe("a process that runs until it is stopped", () => {
  /** Waits until the node at this URL listens and accepts a write. */
  const awaitServing = (url: string) =>
    Command.until(
      Http.request("PUT", `${url}/kv/k`, "v").pipe(
        Effect.map(({ status }) => status === 200),
        Effect.orElseSucceed(() => false)
      )
    )

  Command.scenario(
    "keeps serving if its output cannot be written, and reports this once (`serve` and `up`)",
    () =>
      Effect.gen(function* () {
        const [spec] = yield* Serving.nodeSpecs(1)
        const serve = yield* Command.start(["serve", ...spec!.flags], noInput, onFullDisk)
        const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 1)))
        const directory = yield* Command.temporaryDirectory
        const flags = ["--nodes", "1", "--directory", directory, "--base-port", String(base)]
        const up = yield* Command.start(["up", ...flags, ...LongTimeouts.flagsFor(1)], noInput, onFullDisk)
        const programs = [
          { program: serve, url: spec!.url },
          // The HTTP port of the first node of `up` is the base port plus 101.
          { program: up, url: `http://127.0.0.1:${base + 101}` }
        ]

        for (const { program, url } of programs) {
          yield* Command.until(Effect.sync(() => program.stderr().includes("cannot be written")))
          yield* awaitServing(url)
          program.kill("SIGTERM")
          expect(yield* program.ended).toBe(0)
          expect(outputErrorsIn(program.stderr())).toEqual([expect.stringContaining("continues without it")])
        }
      })
  )

  Command.scenario("keeps serving if standard error cannot be written either", () =>
    Effect.gen(function* () {
      const [spec] = yield* Serving.nodeSpecs(1)
      const node = yield* Command.start(["serve", ...spec!.flags], noInput, {
        shell: `${onFullDisk.shell} 2>&1`
      })
      yield* awaitServing(spec!.url)
      node.kill("SIGTERM")
      expect(yield* node.ended).toBe(0)
    })
  )
})
