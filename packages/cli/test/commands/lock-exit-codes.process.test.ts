/** How `effect-raft lock` waits, and the exit codes that are not those of its command. */
import * as NodeFs from "node:fs"
import * as Lease from "@effect-raft/kv/Lease"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { scenario, temporaryDirectory, until } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

const start = Effect.gen(function* () {
  const [place] = yield* Serving.nodeSpecs(1)
  yield* InProcess.serve(place!, Serving.clientsFlag(place!))
  const cli = (command: string, ...args: ReadonlyArray<string>) =>
    InProcess.run([...command.split(" "), "--endpoint", place!.url, ...args])
  const { leases } = yield* Serving.connect(place!)
  const hasQueue = (count: number) =>
    Effect.map(cli("get --prefix job/"), ({ outputLines }) => outputLines.length === count)
  /** Takes the lock `job` by hand, as the guide describes it. */
  const hold = Effect.gen(function* () {
    const lease = yield* leases.grant("10 minutes")
    yield* cli(`put job/${Lease.formatId(lease)} other-machine --lease ${Lease.formatId(lease)}`)
    return leases.revoke(lease)
  })
  return { cli, hasQueue, hold, leases, ran: `${yield* temporaryDirectory}/ran` }
})

describe("effect-raft lock", () => {
  scenario("names the holder while it waits, and exits with 124 and leaves the queue after --wait", () =>
    Effect.gen(function* () {
      const { cli, hasQueue, hold, ran } = yield* start
      const release = yield* hold
      for (const seconds of [0, 1]) {
        const { code, errorLines } = yield* cli(`lock job --wait ${seconds}`, "--", "touch", ran)
        expect([code, NodeFs.existsSync(ran), yield* hasQueue(1)]).toEqual([124, false, true])
        expect(errorLines).toEqual([
          ...(seconds === 0 ? [] : ['effect-raft: waiting for job, which is held by "other-machine"']),
          expect.stringMatching(/"job" is held by "other-machine"/)
        ])
      }
      yield* release
      const free = yield* cli("lock job --wait 0", "--", "touch", ran)
      expect([free.code, free.errorLines, NodeFs.existsSync(ran)]).toEqual([0, [], true])
    })
  )

  scenario("asks for whole seconds", () =>
    Effect.gen(function* () {
      for (const flag of ["--wait=2s", "--wait=1.5", "--ttl=0"]) {
        const { code, errorLines } = yield* InProcess.run(["lock", "job", flag, "--", "true"])
        expect([code, errorLines.join()]).toEqual([125, expect.stringContaining("whole seconds")])
      }
    })
  )

  scenario("exits with 125 to 127 if the command never ran, and otherwise as the command does", () =>
    Effect.gen(function* () {
      const { cli, ran } = yield* start
      NodeFs.writeFileSync(ran, "")
      const results = yield* Effect.all([
        cli("lock job --ttl never", "--", "true"),
        InProcess.run(["lock", "job", "-e", "http://127.0.0.1:2", "--timeout", "100", "--", "true"]),
        cli("lock job", "--", ran),
        cli("lock job", "--", `${ran}-missing`),
        ...[1, 2, 3].map((code) => cli("lock job", "--", "sh", "-c", `exit ${code}`))
      ])
      expect(results.map(({ code }) => code)).toEqual([125, 125, 126, 127, 1, 2, 3])
      expect(results.map(({ errorLines }) => errorLines.length)).toEqual([1, 1, 1, 1, 0, 0, 0])
    })
  )

  scenario("exits with 125 if its lease is lost while it waits, and with 123 while the command runs", () =>
    Effect.gen(function* () {
      const { cli, hasQueue, hold, leases, ran } = yield* start
      const lose = Effect.fnUntraced(function* (isReady: Effect.Effect<boolean>) {
        const running = yield* Effect.forkChild(
          cli("lock job", "--", "sh", "-c", `touch ${ran}; exec sleep 1000`)
        )
        yield* until(isReady)
        yield* leases.revoke((yield* leases.list).at(-1)!)
        return (yield* Fiber.join(running)).code
      })
      const release = yield* hold
      expect(yield* lose(hasQueue(2))).toBe(125)
      yield* release
      expect(yield* lose(Effect.sync(() => NodeFs.existsSync(ran)))).toBe(123)
    })
  )
})
