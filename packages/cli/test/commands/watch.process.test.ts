/** `effect-raft watch` with a running node. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, start } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"

scenario("watch prints the earlier and the new changes below its prefix, and Ctrl-C ends it with 0", () =>
  Effect.gen(function* () {
    const place = (yield* Serving.nodeSpecs(1))[0]!
    yield* InProcess.serve(place)
    const endpoint = ["-e", place.url, ...LongTimeouts.clientFlags]
    const seen = yield* Http.put(place.url, "k/seen", "0")
    const missed = yield* Http.put(place.url, "k/a", "1")
    const watch = yield* start(["watch", "--prefix", "k/", "--after", `${seen}`, ...endpoint])
    yield* watch.waitForOutput(/k\/a/)
    const other = yield* Http.put(place.url, "other", "2")
    yield* InProcess.run(["delete", "k/a", ...endpoint])
    yield* watch.waitForOutput(/delete.*\n/)
    watch.kill("SIGINT")
    expect(yield* watch.ended).toBe(0)
    expect(watch.stdout()).toBe(`${missed}\tput\tk/a\t1\n${other + 1}\tdelete\tk/a\n`)
  })
)
