/**
 * The simulator's check of transactions and ranges finds a store that applies only a part of some
 * transactions.
 */
import { Rng } from "@effect-raft/testing/internal/Rng"
import { assert, it } from "@effect/vitest"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"
import { calls } from "../../src/sim/KvWorkload.ts"
import type { KvCommand, KvState } from "@effect-raft/kv/KvMachine"
import type { Call } from "@effect-raft/testing/RaftTest"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

/** What the check says to 1,000 requests of one client. `changed` is what the store makes of a command. */
const verdictWith = (changed: (command: KvCommand, index: number) => KvCommand): string | undefined => {
  const instance = Fixture.make()
  const history: Array<Call<KvState, KvCommand>> = []
  const rng = new Rng()
  for (let count = 0; count < 1000; count++) {
    const input = calls.next({ rng, client: 1, count, last: history.at(-1) })
    const meta = metaAt(count)
    const { _tag, value } =
      typeof input === "function"
        ? { _tag: "Done", value: input(instance.view()) }
        : instance.apply(changed(input, meta.index), meta)
    const output = { value, isError: _tag !== "Done", index: meta.index }
    history.push({
      client: 1,
      input,
      callNanos: 2 * count,
      returnNanos: 2 * count + 1,
      outcome: { _tag: "Ok", output }
    })
  }
  return calls.check!(history)
}

it("a store that applies some transactions partially is found, and the right one passes", () => {
  assert.isUndefined(verdictWith((command) => command))
  const halfApplied = verdictWith((command, index) =>
    command._tag === "Txn" && index % 10 === 0 ? { ...command, then: command.then.slice(0, 1) } : command
  )
  assert.match(halfApplied ?? "", /Not linearizable: key "x and y"/)
})
