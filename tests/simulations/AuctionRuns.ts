/**
 * Simulates rolling upgrades of the auction example to its second release, under random faults. That release
 * adds the command `Ban`, refuses the bids of banned users, and inherits all other handlers.
 *
 * The simulator itself checks that the nodes agree. This file adds the workload, and the check that bans are
 * enforced.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as Duration from "effect/Duration"
import * as RolloutRuns from "../../packages/core/test/support/RolloutRuns.ts"
import { Auctions } from "../../examples/auction/Auctions.ts"
import { Bid, LotId } from "../../examples/auction/domain.ts"

/** Each client moves on to the next lot after this many requests. */
const requestsPerLot = 15
/** This many of a client's first requests for a lot try to open it. */
const opensPerLot = 2

export const run = (seed: number, trace: boolean) => {
  /** The kinds of answer that bids have got. */
  const answers = new Set<string>()
  const workload = RaftTest.workload(Auctions, {
    // `count` is the number of requests that this client has already sent.
    next: ({ count, rng }) => {
      const id = LotId.make(`lot ${Math.floor(count / requestsPerLot)}`)
      const user = `user ${rng.within([1, 8])}`
      if (count % requestsPerLot < opensPerLot)
        return { _tag: "Open", id, title: "A vase", runsFor: Duration.seconds(1) }
      if (rng.happens(0.1)) return { _tag: "Ban", user }
      if (rng.happens(0.1)) return { _tag: "Announced", id }
      return { _tag: "Bid", id, bid: new Bid({ user, amount: rng.within([1, 100]) }) }
    },
    // Once a ban has been applied, every later bid of that user must be refused. Returns the first violation.
    check: (history) => {
      // Keep the commands that were answered, in the order of the log. Only a command's input has a `_tag`.
      const applied = history
        .flatMap(({ input, outcome }) =>
          outcome._tag === "Ok" && "_tag" in input ? [{ input, ...outcome.output }] : []
        )
        .toSorted((a, b) => a.index - b.index)
      const banned = new Set<string>()
      for (const { index, input, isError, value } of applied) {
        if (input._tag === "Ban") banned.add(input.user)
        if (input._tag !== "Bid") continue
        const answer = isError ? (value as { readonly _tag: string })._tag : "Accepted"
        answers.add(answer)
        if (banned.has(input.bid.user) && answer !== "Banned") return `the bid at ${index} got ${answer}`
      }
      return undefined
    }
  })

  const { failure, reached } = RolloutRuns.run(seed, trace, workload)
  const bids = ["Accepted", "TooLow", "Banned"].map(
    (answer) => [answer, Number(answers.has(answer))] as const
  )
  return { failure, reached: { ...reached, ...Object.fromEntries(bids) } }
}
