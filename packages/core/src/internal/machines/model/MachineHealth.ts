/**
 * The health of a node with state machines. It extends Raft's health (see `raft/model/NodeStatus.ts`) with
 * what the node knows about the migrations of its SQL machine. The status, the metrics and the health probes
 * all report it.
 */
import * as Schema from "effect/Schema"
import * as NodeStatus from "../../raft/model/NodeStatus.ts"
import { formatRunningTime, Maintenance } from "../../raft/model/Maintenance.ts"
import type { RaftHandle } from "../../raft/RaftHandle.ts"

/**
 * Whether a node can be relied on.
 *
 * @since 0.1.0
 * @category models
 */
export const Health = Schema.Struct({
  ...NodeStatus.Health.fields,
  /**
   * One of Raft's health states (see `Raft.NodeStatus`). Where Raft would report `Healthy`, it can also be:
   *
   * - `MigrationPending`: the node answers no calls, because its release's migrations have not been applied
   *   yet.
   * - `Migrating`: it answers reads, but is running a migration. Writes wait while the leader runs one.
   */
  state: Schema.Literals([...NodeStatus.Health.fields.state.literals, "MigrationPending", "Migrating"]),
  /**
   * The migration that this node is running, even if a node with another release requested it. It can be
   * present in any state except `Healthy`.
   */
  migration: Schema.optionalKey(Maintenance),
  /**
   * Present only together with `migration`, if the node has not compared its state with its peers since it
   * started. That comparison has to wait for the migration.
   */
  isUnchecked: Schema.optionalKey(Schema.Literal(true))
})
export type Health = typeof Health.Type

/**
 * Whether a node is up to date and answers reads. `Migrating` counts as serving, because all nodes run a
 * migration at the same time. Otherwise health probes would take the whole cluster out of service.
 */
export const isServing = ({ state }: Health): boolean => state === "Healthy" || state === "Migrating"

/**
 * Lists all states that apply, beginning with `state`, which is only the most urgent one. For example, a node
 * may be running a migration while it is lagging, or before it has compared its state with its peers.
 */
export const statesOf = ({ isUnchecked, migration, state }: Health): ReadonlyArray<Health["state"]> => {
  const states = new Set([state])
  if (migration !== undefined) states.add("Migrating")
  if (isUnchecked === true) states.add("Checking")
  return Array.from(states)
}

/** The health of a node as a phrase for operators, such as "a write has waited for fsync for 5000 ms". */
export const describeHealth = (health: Health): string => {
  if (health.migration === undefined) return describeState(health, health.state)
  const { machine, name, runningMillis } = health.migration
  const migrationPhrase = `it has been running ${name} of ${machine} for ${formatRunningTime(runningMillis)}`
  const otherStates = statesOf(health).filter((state) => state !== "Migrating")
  return [migrationPhrase, ...otherStates.map((state) => describeState(health, state))].join(", and ")
}

const describeState = (health: Health, state: Health["state"]): string => {
  if (state === "MigrationPending")
    return "it will not answer calls until the migrations of its release are applied"
  if (state === "Migrating") return "it is running a migration"
  const raftPhrase = NodeStatus.describeHealth({ ...health, state })
  // Raft's phrase for `WrongStore` ends with "or add it again". Name the CLI command that does so.
  return state === "WrongStore" ? `${raftPhrase} with "effect-raft member add"` : raftPhrase
}

/** A migration that this node began at `sinceMillis`, by its monotonic clock. */
type BegunMigration = Omit<Maintenance, "runningMillis"> & { readonly sinceMillis: number }

/**
 * Tracks the migration that a node is running. This is separate from {@link wrap}, because it must exist
 * before Raft does: Raft's options use it to name the migration in the errors of calls that had to wait.
 */
export const trackMigration = (nowMillis: () => number) => {
  let begun: BegunMigration | undefined
  return {
    /** Call it when a migration begins, and with `undefined` when it ends. */
    setRunningMigration: (migration: BegunMigration | undefined): void => {
      begun = migration
    },
    runningMigration: (): Maintenance | undefined => {
      if (begun === undefined) return undefined
      const { sinceMillis, ...migration } = begun
      return { ...migration, runningMillis: Math.round(nowMillis() - sinceMillis) }
    }
  }
}

/** The members that {@link wrap} adds to Raft's handle, or replaces in it. */
export type WithHealth = ReturnType<typeof wrap>

/**
 * Returns a replacement for `raft.health` that also reports migrations, and the setters through which it
 * learns of them.
 */
export const wrap = (raft: RaftHandle<unknown>, tracker: ReturnType<typeof trackMigration>) => {
  const { runningMigration, setRunningMigration } = tracker
  /**
   * Whether the node is waiting for this release's migrations to be applied. `Migrator` sets and clears it.
   */
  let isPending = false

  /** Migrations replace only `Healthy`, because each of Raft's other states is more urgent. */
  const chooseState = (raftState: Health["state"], migration: Maintenance | undefined): Health["state"] => {
    if (raftState !== "Healthy") return raftState
    if (isPending) return "MigrationPending"
    return migration === undefined ? "Healthy" : "Migrating"
  }

  const current = (): Health => {
    const raftHealth = raft.health.current()
    const migration = runningMigration()
    const state = chooseState(raftHealth.state, migration)
    if (migration === undefined) return { ...raftHealth, state }
    return { ...raftHealth, state, migration, ...(!raft.checked.isOpen() && { isUnchecked: true }) }
  }

  return {
    health: { ...raft.health, current, runningMigration, isMigrationPending: () => isPending },
    setMigrationPending: (value: boolean): void => {
      isPending = value
    },
    setRunningMigration
  }
}
