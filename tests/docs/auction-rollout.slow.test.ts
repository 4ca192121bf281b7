/** The simulator rolls out the auction house's second release, which inherits most of its handlers. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Array from "effect/Array"
import * as Duration from "effect/Duration"
import * as RolloutRuns from "../../packages/core/test/support/RolloutRuns.ts"
import { scaled } from "../../tools/vitest/Scale.ts"
import { Auctions } from "../../examples/auction/Auctions.ts"
import { Bid, LotId } from "../../examples/auction/domain.ts"

it("under crashes and snapshots, all nodes agree, and no ban is lost", () => {
  const answers = new Set<string>()
  const workload = RaftTest.workload(Auctions, {
    next: ({ count, rng }) => {
      const id = LotId.make(`lot ${Math.floor(count / 15)}`)
      const user = `user ${rng.within([1, 8])}`
      if (count % 15 < 2) return { _tag: "Open", id, title: "A vase", runsFor: Duration.seconds(1) }
      if (rng.happens(0.1)) return { _tag: "Ban", user }
      if (rng.happens(0.1)) return { _tag: "Announced", id }
      return { _tag: "Bid", id, bid: new Bid({ user, amount: rng.within([1, 100]) }) }
    },
    check: (history) => {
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
  const seen = RolloutRuns.run(Array.range(1, scaled(20, 5)), workload)
  for (const [name, count] of Object.entries(seen)) assert.isAbove(count, 0, name)
  assert.includeMembers([...answers], ["Accepted", "TooLow", "Banned"])
})
