/** Writers for fault runs. They continue whatever fails, and remember which writes were acknowledged. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpClient from "effect/http/HttpClient"
import type { Member } from "../cluster/Member.ts"
import { BenchFailed } from "../Scenario.ts"

const valueOf = (key: string): string => `value of ${key}`.padEnd(200, ".")

/** Whether the node acknowledged the write. If it did not, the write may still have been applied. */
export const put = (member: Member, key: string, value: string): Effect.Effect<boolean> =>
  HttpClient.put(`http://${member.clientAddress}/kv/${key}`, { body: HttpBody.text(value) }).pipe(
    Effect.flatMap((response) => Effect.as(response.text, response.status === 200)),
    Effect.timeout("5 seconds"),
    Effect.orElseSucceed(() => false),
    Effect.provide(FetchHttpClient.layer)
  )

/** Whether the node's own state has the write. */
const has = (member: Member, key: string): Effect.Effect<boolean> =>
  HttpClient.get(`http://${member.clientAddress}/kv/${key}?consistency=stale`).pipe(
    Effect.flatMap((response) => response.text),
    Effect.map((value) => value === valueOf(key)),
    Effect.timeout("5 seconds"),
    Effect.orElseSucceed(() => false),
    Effect.provide(FetchHttpClient.layer)
  )

const withinAMinute = <A>(wait: Effect.Effect<A>, failure: () => string) =>
  Effect.timeoutOrElse(wait, {
    duration: "1 minute",
    orElse: () => Effect.fail(new BenchFailed({ message: failure() }))
  })

const until = (condition: Effect.Effect<boolean>): Effect.Effect<void> =>
  Effect.flatMap(condition, (holds) => (holds ? Effect.void : Effect.delay(until(condition), 20)))

/** Writes one new key after the other through each of these nodes. */
export const start = Effect.fnUntraced(function* (members: ReadonlyArray<Member>) {
  const acknowledged: Array<string> = []
  const write = Effect.fnUntraced(function* (member: Member) {
    for (let count = 0; ; count++) {
      const key = `${member.id}-${count}`
      if (yield* put(member, key, valueOf(key))) acknowledged.push(key)
      else yield* Effect.sleep(20)
    }
  })
  const writers = yield* Effect.forkScoped(Effect.forEach(members, write, { concurrency: "unbounded" }))
  return {
    count: () => acknowledged.length,
    /** Waits until so many more writes are acknowledged. */
    more: (count: number) =>
      Effect.suspend(() => {
        const target = acknowledged.length + count
        return withinAMinute(
          until(Effect.sync(() => acknowledged.length >= target)),
          () => `The cluster did not acknowledge ${count} writes within a minute`
        )
      }),
    stop: Fiber.interrupt(writers),
    /** Waits until the node has every acknowledged write. */
    verify: (member: Member) =>
      Effect.forEach(
        acknowledged,
        (key) => withinAMinute(until(has(member, key)), () => `${member.id} has lost the write of ${key}`),
        { discard: true }
      )
  }
})
