/** Leadership transfer by the command. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

describe("effect-raft transfer", () => {
  scenario(
    "transfers the leadership to the named voter, also if that is the leader, or to any other voter if none is named, and refuses nodes that are not members",
    () =>
      Effect.gen(function* () {
        const places = yield* Serving.nodeSpecs(3)
        const nodes = yield* Effect.forEach(places, (place) => InProcess.serve(place), {
          concurrency: "unbounded"
        })
        const endpoints = places.map(({ url }) => url).join(",")
        const cli = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", endpoints])

        expect((yield* cli("put", "k", "v")).code).toBe(0)
        const best = yield* cli("transfer")
        expect([best.code, best.outputLines]).toEqual([0, [expect.stringMatching(/^n\d is the leader$/)]])
        const [leader, ...others] = [...places].sort((one) =>
          best.outputLines.join() === `${one.id} is the leader` ? -1 : 1
        )
        for (const { id } of [...others, leader!, leader!]) {
          const done = yield* cli("transfer", "--to", id)
          expect([done.code, done.outputLines, done.errorLines]).toEqual([0, [`${id} is the leader`], []])
        }

        yield* nodes[places.indexOf(others[0]!)]!.stop
        for (const [to, code, reason] of [
          ["n9", 1, /n9/],
          // It may have got the request, and still take over.
          [others[0]!.id, 4, /did not take over|does not answer/]
        ] as const) {
          const refused = yield* cli("transfer", "--to", to)
          expect([refused.code, refused.outputLines, refused.errorLines.join()]).toEqual([
            code,
            [],
            expect.stringMatching(reason)
          ])
        }
        const json = yield* cli("transfer", "--json")
        expect(json.outputLines).toEqual([expect.stringMatching(/^{"leader":"n\d"}$/)])
        expect((yield* cli("put", "k", "after all")).code).toBe(0)
      })
  )
})
