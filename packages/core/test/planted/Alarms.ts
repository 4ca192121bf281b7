/** The machines for bugs of lists and schedules. Both have timers, and the first keeps its state in simulated files. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/StateMachine.ts"

/** The state is a hash of all commands, so it shows each one that is lost or repeated. */
const makeMachine = (name: string) => {
  const mix = (hash: number, value: number) => (hash * 31 + value) % 1_000_003
  class Alarms extends StateMachine.Service<Alarms>()(name, {
    state: Schema.Int,
    initial: 0,
    commands: {
      Set: {
        payload: { key: Schema.String, millis: Schema.Int },
        success: Schema.Int,
        apply: (hash, { key, millis }, meta) => {
          meta.schedule("Ring", {}, { after: millis, key })
          return { state: mix(hash, millis), success: hash }
        }
      },
      Ring: { apply: (hash) => ({ state: mix(hash, 1) }) }
    }
  }) {}
  return Alarms
}

const machines = [makeMachine("test/OnDisk"), makeMachine("test/InMemory")]

export const application = {
  machines,
  workloads: machines.map((machine) =>
    RaftTest.workload(machine, {
      next: ({ rng }) => ({ _tag: "Set", key: `${rng.within([1, 20])}`, millis: rng.within([0, 1_000]) })
    })
  )
}
