/**
 * A server whose commands take 10 ms each, one after the other, in a process that is not short of CPU time.
 */
import { expect, it } from "vitest"
import * as Shares from "../src/internal/Shares.ts"

/**
 * Each user keeps that many calls running for 20 s. Returns, for the last 10 s, each user's refusals and
 * longest wait.
 */
const simulate = (users: Record<string, number>) => {
  const shares = Shares.make()
  const queue: Array<{ id: string; beganMillis: number; end: ReturnType<typeof shares.begin> }> = []
  const seen = Object.fromEntries(Object.keys(users).map((id) => [id, { refused: 0, slowestMillis: 0 }]))
  for (let nowMillis = 0; nowMillis < 20_000; nowMillis += 10) {
    const isCounted = nowMillis >= 10_000
    const answered = queue.shift()
    answered?.end(nowMillis, true)
    if (answered !== undefined && isCounted)
      seen[answered.id]!.slowestMillis = Math.max(
        seen[answered.id]!.slowestMillis,
        nowMillis - answered.beganMillis
      )
    for (const [id, wanted] of Object.entries(users))
      for (let running = queue.filter((call) => call.id === id).length; running < wanted; running++) {
        if (shares.isExcess(id, nowMillis, false)) {
          if (isCounted) seen[id]!.refused++
          break
        }
        queue.push({ id, beganMillis: nowMillis, end: shares.begin(id, nowMillis) })
      }
  }
  return seen
}

it("a user with 250 running commands is refused, so that the others wait for less than a second", () => {
  const { ann, flooder } = simulate({ flooder: 250, ann: 1, bob: 2 })
  expect([flooder!.refused > 0, ann!.refused, ann!.slowestMillis < 1000]).toEqual([true, 0, true])
})

it.each([{ alone: 250 }, { a: 60, b: 64, c: 68, d: 64 }, { importer: 40, ann: 1 }])(
  "nobody is refused who is alone, is like the others, or delays them little: %o",
  (users) => {
    expect(Object.values(simulate(users)).filter(({ refused }) => refused > 0)).toEqual([])
  }
)
