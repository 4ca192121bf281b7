/** The simulator's check of transactions and ranges finds a store that applies only a part of some transactions. */
import * as StateMachineContract from "@effect-raft/testing/StateMachineContract"
import { Dice } from "@effect-raft/testing/internal/network/LinkFaults"
import type { Completed } from "@effect-raft/testing/internal/simulation/Workload"
import type { KvCommand } from "@effect-raft/kv/internal/machine/KvCommand"
import { KvMachine, type KvView } from "@effect-raft/kv/KvMachine"
import { assert, it } from "@effect/vitest"
import { workload } from "../src/sim/KvWorkload.ts"

/** What the check says to 1,000 requests of one client. `changed` is what the store makes of a command. */
const verdictWith = (changed: (command: KvCommand, index: number) => KvCommand): string | undefined => {
  const instance = KvMachine.machine.make()
  const history: Array<Completed<KvCommand, KvView>> = []
  const dice = new Dice()
  for (let count = 0; count < 1000; count++) {
    const input = workload.next({ dice, client: 1, count, last: history.at(-1) })
    const meta = StateMachineContract.metaAt(count)
    const value =
      input._tag === "Read"
        ? input.query(instance.view())
        : instance.apply(changed(input.command, meta.index), meta)
    const output = { value, index: meta.index }
    history.push({
      client: 1,
      input,
      callNanos: 2 * count,
      returnNanos: 2 * count + 1,
      outcome: { _tag: "Ok", output }
    })
  }
  return workload.check!(history)
}

it("a store that applies some transactions partly is found, and the right one passes", () => {
  assert.isUndefined(verdictWith((command) => command))
  const partly = verdictWith((command, index) =>
    command._tag === "Txn" && index % 10 === 0 ? { ...command, then: command.then.slice(0, 1) } : command
  )
  assert.match(partly ?? "", /Not linearizable: key "x and y"/)
})
