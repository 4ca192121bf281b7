/**
 * Tests how `effect-raft lock NAME -- COMMAND` waits, and the exit codes that it uses for itself:
 *
 * - 123: the lock was lost, and the command was stopped.
 * - 124: the lock was not free within --wait.
 * - 125: the command never ran, for a reason that has no code of its own.
 * - 126 and 127: the program cannot be executed, or does not exist.
 *
 * The node and the CLI run in the test's process, and the commands are real child processes. The _queue_ of
 * the lock `job` consists of the keys under `job/`: one for the holder, and one for each waiter.
 */
import * as NodeFs from "node:fs"
import * as Lease from "@effect-raft/kv/Lease"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { scenario, temporaryDirectory, until } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** Starts a cluster of one node. */
const start = Effect.gen(function* () {
  const spec = (yield* Serving.nodeSpecs(1))[0]!
  yield* InProcess.serve(spec, Serving.clientsFlag(spec))
  /** Runs the CLI against the node. `command` is split at spaces, and `args` are passed as they are. */
  const cli = (command: string, ...args: ReadonlyArray<string>) =>
    InProcess.run([...command.split(" "), "--endpoint", spec.url, ...args])
  const { leases } = yield* Serving.connect(spec)
  const hasQueueLength = (count: number) =>
    Effect.map(cli("get --prefix job/"), ({ outputLines }) => outputLines.length === count)
  /** Takes the lock `job` by writing a key with a lease, and returns an Effect that releases it. */
  const hold = Effect.gen(function* () {
    const lease = yield* leases.grant("10 minutes")
    yield* cli(`put job/${Lease.formatId(lease)} other-machine --lease ${Lease.formatId(lease)}`)
    return leases.revoke(lease)
  })
  /** A file that does not exist yet. A command creates it to show that it has run. */
  const markerFile = `${yield* temporaryDirectory}/ran`
  return { cli, hasQueueLength, hold, leases, markerFile }
})

describe("effect-raft lock", () => {
  scenario("names the holder while it waits, and exits with 124 and leaves the queue after --wait", () =>
    Effect.gen(function* () {
      const { cli, hasQueueLength, hold, markerFile } = yield* start
      const release = yield* hold
      for (const seconds of [0, 1]) {
        const { code, errorLines } = yield* cli(`lock job --wait ${seconds}`, "--", "touch", markerFile)
        expect(code).toBe(124)
        expect(NodeFs.existsSync(markerFile)).toBe(false)
        expect(yield* hasQueueLength(1), "only the holder is left in the queue").toBe(true)
        expect(errorLines).toEqual([
          ...(seconds === 0 ? [] : ['effect-raft: waiting for job, which is held by "other-machine"']),
          expect.stringMatching(/"job" is held by "other-machine"/)
        ])
      }

      // A free lock needs no time to wait.
      yield* release
      const free = yield* cli("lock job --wait 0", "--", "touch", markerFile)
      expect([free.code, free.errorLines, NodeFs.existsSync(markerFile)]).toEqual([0, [], true])
    })
  )

  scenario("exits with 125 if --wait or --ttl is not a valid number of whole seconds", () =>
    Effect.gen(function* () {
      for (const flag of ["--wait=2s", "--wait=1.5", "--ttl=0"]) {
        const { code, errorLines } = yield* InProcess.run(["lock", "job", flag, "--", "true"])
        expect([code, errorLines.join()]).toEqual([125, expect.stringContaining("whole seconds")])
      }
    })
  )

  scenario("exits with 125 to 127 if the command never ran, and otherwise as the command does", () =>
    Effect.gen(function* () {
      const { cli, markerFile } = yield* start
      /** Expects the exit code, and a message of one line. */
      const expectNotRun = ({ code, errorLines }: InProcess.Ended, expectedCode: number) => {
        expect(code).toBe(expectedCode)
        expect(errorLines).toHaveLength(1)
      }

      const invalidFlag = yield* cli("lock job --ttl never", "--", "true")
      expectNotRun(invalidFlag, 125)
      const noNode = yield* InProcess.run([
        "lock",
        "job",
        "-e",
        "http://127.0.0.1:2",
        "--timeout",
        "100",
        "--",
        "true"
      ])
      expectNotRun(noNode, 125)
      NodeFs.writeFileSync(markerFile, "")
      const notExecutable = yield* cli("lock job", "--", markerFile)
      expectNotRun(notExecutable, 126)
      const notFound = yield* cli("lock job", "--", `${markerFile}-missing`)
      expectNotRun(notFound, 127)

      // Other subcommands use these codes for their own failures. From the command, they pass unchanged.
      for (const commandCode of [1, 2, 3]) {
        const { code, errorLines } = yield* cli("lock job", "--", "sh", "-c", `exit ${commandCode}`)
        expect({ code, errorLines }).toEqual({ code: commandCode, errorLines: [] })
      }
    })
  )

  scenario("exits with 125 if its lease is lost while it waits, and with 123 while the command runs", () =>
    Effect.gen(function* () {
      const { cli, hasQueueLength, hold, leases, markerFile } = yield* start
      /** Starts `lock`, revokes its lease as soon as `isReady` holds, and returns its exit code. */
      const loseLeaseWhen = Effect.fnUntraced(function* (isReady: Effect.Effect<boolean>) {
        const running = yield* Effect.forkChild(
          cli("lock job", "--", "sh", "-c", `touch ${markerFile}; exec sleep 1000`)
        )
        yield* until(isReady)
        const newestLease = (yield* leases.list).at(-1)!
        yield* leases.revoke(newestLease)
        return (yield* Fiber.join(running)).code
      })

      const release = yield* hold
      const isWaiting = hasQueueLength(2)
      expect(yield* loseLeaseWhen(isWaiting)).toBe(125)

      yield* release
      const isCommandRunning = Effect.sync(() => NodeFs.existsSync(markerFile))
      expect(yield* loseLeaseWhen(isCommandRunning)).toBe(123)
    })
  )
})
