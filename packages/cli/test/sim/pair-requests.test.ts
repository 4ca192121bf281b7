/**
 * Tests that the workload of `effect-raft sim` would notice a key-value store whose transactions are not
 * atomic. The workload's transactions always write _the pair_, the keys "x" and "y", together. Its
 * linearizability check treats them as a single key, named "x and y".
 *
 * No cluster runs. The workload's requests are applied one at a time to the store's real state machine.
 */
import { Rng } from "@effect-raft/testing/internal/Rng"
import { assert, it } from "@effect/vitest"
import { metaAt } from "../../../../tests/support/fixtures/Meta.ts"
import { calls } from "../../src/sim/KvWorkload.ts"
import type { KvCommand, KvState } from "@effect-raft/kv/KvMachine"
import type { Call } from "@effect-raft/testing/RaftTest"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

const requestCount = 1000

/**
 * Applies the requests of one client, and checks the history of its calls. Returns the description of a
 * violation, or `undefined` if the check passes. The store applies `tamper(command, logIndex)` in place of
 * each command, while the history records the original.
 */
const findViolation = (tamper: (command: KvCommand, logIndex: number) => KvCommand): string | undefined => {
  const store = Fixture.make()
  const history: Array<Call<KvState, KvCommand>> = []
  const rng = new Rng()
  for (let count = 0; count < requestCount; count++) {
    const input = calls.next({ rng, client: 1, count, last: history.at(-1) })
    // This makes up a log index and a timestamp for the request.
    const meta = metaAt(count)
    // A read is a function of the state, and any other request is a command. "Done" is the tag of a success.
    const reply =
      typeof input === "function"
        ? { _tag: "Done", value: input(store.view()) }
        : store.apply(tamper(input, meta.index), meta)
    const output = { value: reply.value, isError: reply._tag !== "Done", index: meta.index }
    history.push({
      client: 1,
      input,
      // Each call returns before the next one begins.
      callNanos: 2 * count,
      returnNanos: 2 * count + 1,
      outcome: { _tag: "Ok", output }
    })
  }
  return calls.check!(history)
}

it("the check passes for a store that applies every command as it is", () => {
  assert.isUndefined(findViolation((command) => command))
})

it("the check fails for a store that applies only the first operation of some transactions", () => {
  const violation = findViolation((command, logIndex) =>
    command._tag === "Txn" && logIndex % 10 === 0 ? { ...command, then: command.then.slice(0, 1) } : command
  )
  assert.match(violation ?? "", /Not linearizable: key "x and y"/)
})
