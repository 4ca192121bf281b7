/**
 * Planted bugs in a group that has both a database and in-memory state machines, and in the schedule of
 * timers. `Bug.ts` explains the fields.
 *
 * One state machine keeps its state in the files of a database. A _commit_ stores its changes there, together
 * with the log index that they reach. A _copy_ is a snapshot that includes these files, and is made for a
 * backup or for a peer (see the core's DatabaseSnapshots.ts).
 */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

const common = { machine: "Alarms", withDatabase: true } as const
const consistentSnapshot =
  "a snapshot has the state of every state machine as of its last index (docs/ARCHITECTURE.md)"
const exactlyOnce = "a scheduled command runs exactly once, and never early (the module StateMachine)"

export const applicationBugs: ReadonlyArray<Bug> = [
  {
    ...common,
    name: "the database is committed beyond the durable part of the log",
    seed: 43,
    claim:
      "after a restart, the log has the entries that the in-memory state machines need to catch up with the database (docs/ARCHITECTURE.md)",
    file: "machines/database/DatabaseSnapshots.ts",
    find: "node.state().durability.durableIndex >= index()",
    replace: "index() >= 0",
    aim: Aims.all(Aims.powerCuts, Aims.slowDisks, Aims.busy)
  },
  {
    ...common,
    name: "after a restart, the database applies entries again that only the in-memory state machines need",
    seed: 8,
    claim: "each entry is applied once (paper, figure 2)",
    file: "machines/replica/Replicas.ts",
    find: "index <= replica.openedIndex ? EntryResult.ignored",
    replace: "index < 0 ? EntryResult.ignored",
    aim: Aims.powerCuts
  },
  {
    ...common,
    name: "a copy has the database at a later index than the in-memory state machines",
    seed: 1,
    claim: consistentSnapshot,
    file: "machines/database/DatabaseFiles.ts",
    find: "this.files.export(onPinned)),\n      ({ position }) => DatabasePosition.codec.decode(position).meta.lastIndex === index,",
    replace: "Effect.andThen(onPinned, this.files.export(Effect.void))),\n      () => true,",
    aim: Aims.all(Aims.backingUp, Aims.compacting, Aims.slowDisks, Aims.busy)
  },
  {
    ...common,
    name: "a copy has the in-memory state machines at a later index than the database",
    seed: 2,
    claim: consistentSnapshot,
    file: "machines/database/DatabaseSnapshots.ts",
    find: "return { snapshot, files, findDropped }",
    replace:
      "const { chunks, machines } = replicas.snapshot()\n" +
      "      return { snapshot: { meta: { ...snapshot.meta, machines }, chunks }, files, findDropped }",
    aim: Aims.all(Aims.laggards, Aims.slowDisks, Aims.busy)
  },
  {
    ...common,
    name: "a timer stays in the schedule after its command has run",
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
