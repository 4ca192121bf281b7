/**
 * Tests `effect-raft watch` as a real process, against a node of the key-value store that runs in the test's
 * process. `watch` prints a line for each change, which begins with the change's _revision_: the log index of
 * the write.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, start } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"

scenario(
  "watch prints the past and new changes of a prefix after a revision, and exits with 0 on Ctrl-C",
  () =>
    Effect.gen(function* () {
      const spec = (yield* Serving.nodeSpecs(1))[0]!
      yield* InProcess.serve(spec)
      const clientFlags = ["-e", spec.url, ...LongTimeouts.clientFlags]

      // Two writes precede the watch. It starts after the first, so it prints only the second.
      const seenRevision = yield* Http.put(spec.url, "k/seen", "0")
      const missedRevision = yield* Http.put(spec.url, "k/a", "1")
      const watch = yield* start(["watch", "--prefix", "k/", "--after", `${seenRevision}`, ...clientFlags])
      yield* watch.waitForOutput(/k\/a/)

      // Two more happen while it runs. Only the delete has the prefix.
      const unrelatedRevision = yield* Http.put(spec.url, "other", "2")
      yield* InProcess.run(["delete", "k/a", ...clientFlags])
      yield* watch.waitForOutput(/delete.*\n/)

      watch.kill("SIGINT")
      expect(yield* watch.ended).toBe(0)
      const deleteRevision = Number(/^(\d+)\tdelete/m.exec(watch.stdout())?.[1])
      expect(deleteRevision).toBeGreaterThan(unrelatedRevision)
      expect(watch.stdout()).toBe(`${missedRevision}\tput\tk/a\t1\n${deleteRevision}\tdelete\tk/a\n`)
    })
)
