/**
 * The health of a node with state machines: that of Raft, and on top of it the migrations of a SQL machine.
 */
import * as Schema from "effect/Schema"
import * as NodeStatus from "../../raft/model/NodeStatus.ts"
import { formatRunningTime, Maintenance } from "../../raft/model/Maintenance.ts"
import type { RaftHandle } from "../../raft/RaftHandle.ts"

/** Whether a node can be relied on. */
export const Health = Schema.Struct({
  ...NodeStatus.Health.fields,
  /**
   * One of Raft's health states (see `Raft.NodeStatus`), or one of two that replace `Healthy`.
   * `MigrationPending`: the node answers no calls, because its release's migrations have not been applied
   * yet. `Migrating`: it answers reads, but is running a migration. Writes wait while the leader runs one.
   */
  state: Schema.Literals([...NodeStatus.Health.fields.state.literals, "MigrationPending", "Migrating"]),
  /**
   * The migration that this node is running, whichever release requested it. It can accompany any state but
   * `Healthy`.
   */
  migration: Schema.optionalKey(Maintenance),
  /**
   * Present alongside `migration` if the node has not compared its state since it started. The comparison has
   * to wait for the migration.
   */
  isUnchecked: Schema.optionalKey(Schema.Literal(true))
})
export type Health = typeof Health.Type

/**
 * Whether a node is up to date and answers reads. All nodes run a migration at the same time, so a migration
 * must not take them out of service.
 */
export const isServing = ({ state }: Health): boolean => state === "Healthy" || state === "Migrating"

/**
 * All states that apply, of which `state` is only the most urgent: a node may be running a migration while it
 * is lagging or unchecked.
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
  const running = `it has been running ${name} of ${machine} for ${formatRunningTime(runningMillis)}`
  const others = statesOf(health).filter((state) => state !== "Migrating")
  return [running, ...others.map((state) => describeState(health, state))].join(", and ")
}

const describeState = (health: Health, state: Health["state"]): string => {
  if (state === "MigrationPending")
    return "it will not answer calls until the migrations of its release are applied"
  if (state === "Migrating") return "it is running a migration"
  const ofRaft = NodeStatus.describeHealth({ ...health, state })
  return state === "WrongStore" ? `${ofRaft} with "effect-raft member add"` : ofRaft
}

/** A migration that this node began at `sinceMillis` of the monotonic clock. */
type BegunMigration = Omit<Maintenance, "runningMillis"> & { readonly sinceMillis: number }

/** Holds the migration that a node is running. Raft names it in its errors, so this is made before Raft. */
export const trackMigration = (nowMillis: () => number) => {
  let begun: BegunMigration | undefined
  return {
    /** Reports the migration that the node runs, or its end. */
    setRunningMigration: (migration: BegunMigration | undefined): void => void (begun = migration),
    runningMigration: (): Maintenance | undefined => {
      if (begun === undefined) return undefined
      const { sinceMillis, ...migration } = begun
      return { ...migration, runningMillis: Math.round(nowMillis() - sinceMillis) }
    }
  }
}

export type WithHealth = ReturnType<typeof wrap>

/** Wraps the health that Raft reports, and keeps what the node's migrations add to it. */
export const wrap = (raft: RaftHandle<unknown>, tracked: ReturnType<typeof trackMigration>) => {
  const { runningMigration, setRunningMigration } = tracked
  let isPending = false
  const current = (): Health => {
    const ofRaft = raft.health.current()
    const migration = runningMigration()
    const upToDate = isPending ? "MigrationPending" : migration === undefined ? "Healthy" : "Migrating"
    return {
      ...ofRaft,
      state: ofRaft.state === "Healthy" ? upToDate : ofRaft.state,
      ...(migration && { migration, ...(!raft.checked.isOpen() && { isUnchecked: true }) })
    }
  }
  return {
    health: { ...raft.health, current, runningMigration, isMigrationPending: () => isPending },
    /** Reports whether the state lacks migrations of this release. */
    setMigrationPending: (value: boolean): void => void (isPending = value),
    setRunningMigration
  }
}
