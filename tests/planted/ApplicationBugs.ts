/** Bugs of a database beside machines in memory, and of the schedule. */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

const common = { machine: "Alarms", withDatabase: true } as const
const oneCut = "a snapshot has all machines as of its last index (docs/ARCHITECTURE.md)"
const exactlyOnce = "a scheduled command runs exactly once, and never early (the module StateMachine)"

export const applicationBugs: ReadonlyArray<Bug> = [
  {
    ...common,
    name: "the files are committed beyond the durable log",
    seed: 43,
    claim: "the machines in memory reach the position of the files through the log (docs/ARCHITECTURE.md)",
    file: "machines/database/DatabaseSnapshots.ts",
    find: "node.state().durability.durableIndex >= index()",
    replace: "index() >= 0",
    aim: Aims.all(Aims.powerCuts, Aims.slowDisks, Aims.busy)
  },
  {
    ...common,
    name: "the files do not skip the entries that are replayed for the other machines",
    seed: 8,
    claim: "each entry is applied once (paper, figure 2)",
    file: "machines/replica/Replicas.ts",
    find: "index <= replica.openedIndex ? EntryResult.ignored",
    replace: "index < 0 ? EntryResult.ignored",
    aim: Aims.powerCuts
  },
  {
    ...common,
    name: "a copy has the files of a later commit than its other machines",
    seed: 1,
    claim: oneCut,
    file: "machines/database/DatabaseFiles.ts",
    find: "this.files.export(onPinned)),\n      ({ position }) => DatabasePosition.codec.decode(position).meta.lastIndex === index,",
    replace: "Effect.andThen(onPinned, this.files.export(Effect.void))),\n      () => true,",
    aim: Aims.all(Aims.backingUp, Aims.compacting, Aims.slowDisks, Aims.busy)
  },
  {
    ...common,
    name: "a copy has the machines in memory of a later entry than its files",
    seed: 2,
    claim: oneCut,
    file: "machines/database/DatabaseSnapshots.ts",
    find: "return { snapshot, files }",
    replace:
      "const { chunks, machines } = replicas.snapshot()\n" +
      "      return { snapshot: { meta: { ...snapshot.meta, machines }, chunks }, files }",
    aim: Aims.all(Aims.laggards, Aims.slowDisks, Aims.busy)
  },
  {
    ...common,
    name: "the entry of a due command leaves its item in the schedule",
    claim: exactlyOnce,
    file: "machines/schedule/ScheduleRules.ts",
    find: "table.get(id)!\n  table.remove(item)",
    replace: "table.get(id)!"
  },
  {
    ...common,
    name: "the schedule is not restored from a snapshot",
    seed: 8,
    claim: exactlyOnce,
    file: "machines/replica/ReplicaTables.ts",
    find: "scheduleRestoration.install()",
    replace: "",
    aim: Aims.powerCuts
  },
  {
    ...common,
    name: "a scheduled command is due a millisecond early",
    seed: 2,
    claim: exactlyOnce,
    file: "machines/schedule/Planner.ts",
    find: "nowMillis + Math.max(0, afterMillis ?? 0)",
    replace: "nowMillis + Math.max(0, afterMillis ?? 0) - 1"
  }
]
