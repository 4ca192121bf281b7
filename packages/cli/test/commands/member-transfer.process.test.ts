/**
 * Tests `effect-raft transfer`, which moves the leadership to another voter. The three nodes and the CLI run
 * in the test's process, with real files and sockets.
 */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

describe("effect-raft transfer", () => {
  scenario(
    "makes the named voter the leader, or any other voter if none is named, and fails for an unknown or stopped node",
    () =>
      Effect.gen(function* () {
        const specs = yield* Serving.nodeSpecs(3)
        const nodes = yield* Effect.forEach(specs, (spec) => InProcess.serve(spec), {
          concurrency: "unbounded"
        })
        const endpoints = specs.map(({ url }) => url).join(",")
        const cli = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", endpoints])

        expect((yield* cli("put", "k", "v")).code).toBe(0)

        // Without --to, the leader chooses its successor.
        const unnamed = yield* cli("transfer")
        expect([unnamed.code, unnamed.outputLines]).toEqual([
          0,
          [expect.stringMatching(/^n\d is the leader$/)]
        ])
        const leader = specs.find(({ id }) => unnamed.outputLines.join() === `${id} is the leader`)!
        const followers = specs.filter((spec) => spec !== leader)

        // Pass the leadership around and back. The last transfer names the node that already leads.
        for (const { id } of [...followers, leader, leader]) {
          const done = yield* cli("transfer", "--to", id)
          expect([done.code, done.outputLines, done.errorLines]).toEqual([0, [`${id} is the leader`], []])
        }

        // Stop a follower, and name nodes that cannot take over.
        const stopped = followers[0]!
        yield* nodes[specs.indexOf(stopped)]!.stop
        const failures = [
          // Exit code 1 is a refusal: n9 is not a member.
          { to: "n9", code: 1, reason: /n9/ },
          // Exit code 4 is an unknown outcome: for all that the leader knows, the node may still take over.
          { to: stopped.id, code: 4, reason: /did not take over|does not answer/ }
        ]
        for (const { code, reason, to } of failures) {
          const failed = yield* cli("transfer", "--to", to)
          expect(failed.code).toBe(code)
          expect(failed.outputLines).toEqual([])
          expect(failed.errorLines.join()).toMatch(reason)
        }

        // The cluster still works. Without --to, the leadership goes to the only follower that is running.
        const asJson = yield* cli("transfer", "--json")
        expect(asJson.outputLines).toEqual([`{"leader":"${followers[1]!.id}"}`])
        expect((yield* cli("put", "k", "after all")).code).toBe(0)
      })
  )
})
