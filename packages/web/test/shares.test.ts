/**
 * Tests `Shares`, which decides whose calls a busy web server refuses because they crowd out those of others.
 *
 * The server is a model. It runs one command after the other, each in 10 ms, so commands wait in a queue, as
 * at a leader with slow handlers. Its process is not short of CPU time; `overload.process.test.ts` covers
 * that case.
 */
import { expect, it } from "vitest"
import * as Shares from "../src/internal/Shares.ts"

const commandMillis = 10
const durationMillis = 20_000
/** Refusals and waits are recorded only from this time on, when `Shares` has adapted to the load. */
const warmUpMillis = 10_000

interface Call {
  readonly user: string
  readonly beganMillis: number
  /** Tells `Shares` that the call has ended. */
  readonly end: (nowMillis: number, isAnswered: boolean) => void
}

/**
 * Each user tries to keep the given number of calls running. Returns how often each was refused, and how long
 * its slowest call took.
 */
const simulate = (wantedCalls: Record<string, number>) => {
  const shares = Shares.make()
  const isSaturated = false
  const queue: Array<Call> = []
  const results = Object.fromEntries(
    Object.keys(wantedCalls).map((user) => [user, { refused: 0, slowestMillis: 0 }])
  )
  for (let nowMillis = 0; nowMillis < durationMillis; nowMillis += commandMillis) {
    const isRecorded = nowMillis >= warmUpMillis

    // The server answers the oldest call.
    const answered = queue.shift()
    answered?.end(nowMillis, true)
    if (answered !== undefined && isRecorded) {
      const result = results[answered.user]!
      result.slowestMillis = Math.max(result.slowestMillis, nowMillis - answered.beganMillis)
    }

    // Each user makes calls until it has as many as it wants, or one is refused.
    for (const [user, wanted] of Object.entries(wantedCalls)) {
      const alreadyRunning = queue.filter((call) => call.user === user).length
      for (let running = alreadyRunning; running < wanted; running++) {
        if (shares.isExcess(user, nowMillis, isSaturated)) {
          if (isRecorded) results[user]!.refused++
          break
        }
        queue.push({ user, beganMillis: nowMillis, end: shares.begin(user, nowMillis) })
      }
    }
  }
  return results
}

it("a user who wants 250 running commands is refused, so that another waits for less than a second", () => {
  // Behind all 250, each of ann's calls would take 2.5 seconds.
  const { ann, flooder } = simulate({ flooder: 250, ann: 1, bob: 2 })
  expect(flooder!.refused).toBeGreaterThan(0)
  expect(ann!.refused).toBe(0)
  expect(ann!.slowestMillis).toBeLessThan(1000)
})

it.each<[string, Record<string, number>]>([
  ["there is only one user", { alone: 250 }],
  ["all users make about as many calls", { a: 60, b: 64, c: 68, d: 64 }],
  // 41 calls take 410 ms, and `Shares` regards a call as slow from 500 ms.
  ["the busiest user delays the others only a little", { importer: 40, ann: 1 }]
])("nobody is refused if %s", (_, wantedCalls) => {
  expect(Object.values(simulate(wantedCalls)).filter(({ refused }) => refused > 0)).toEqual([])
})
