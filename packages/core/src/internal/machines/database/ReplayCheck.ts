/**
 * Decides what it means when a command has a different result on this node than it had on the leader (see
 * docs/decisions/checked-replay.md). Only the leader evaluates a command (runs its handler). Every node then
 * _replays_ the handler's writes, and compares their results with the leader's. What a difference means
 * depends on the _engine version_, which for a SQL machine is the version of SQLite:
 *
 * - **With the leader's version, the majority is right.** Some node's files are damaged, perhaps those of the
 *   leader. This node keeps its own result and adds it to its digest, so that the next consistency check
 *   stops the minority.
 * - **With a different version, the entry is right,** because the caller has been told the leader's result.
 *   This node stops with `EngineMismatch`, without committing its files.
 *
 * A command's entry does not name a version, because that would make every entry larger. Instead, every
 * `Migration` entry names the leader's, and a leader evaluates commands only while the latest of them names
 * its own. Such an entry also gives the state a new name, so that commands which were evaluated before it are
 * stale and have no effect (see `EvaluatedCommand`). So any command that is replayed was evaluated on the
 * version that the log has named last.
 */
import * as Struct from "effect/Struct"
import type { ReplayDifference, EngineVersion } from "../model/DatabasePort.ts"
import { EngineMismatch } from "../../../RaftError.ts"
import * as ErrorText from "../../util/ErrorText.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { Section } from "../model/SnapshotMeta.ts"
import * as StateDigest from "../model/StateDigest.ts"

/**
 * The replicated part of the check. `engine` is the version that the log has named last, and
 * `engineChangeIndex` is the index at which it replaced a different one. `differences` is a hash of all
 * results of this node that were not the leader's.
 */
type Saved = Pick<Section, "differences" | "engine" | "engineChangeIndex">

export class ReplayCheck {
  private readonly machine: string
  readonly ownEngine: EngineVersion
  /** Snapshots contain this, and `restore` reads it back. */
  saved: Saved = {}
  /**
   * If set, a migration runs even on a different engine version than the leader's, and only causes a finding.
   * The export of an archive sets it, because the version of an old archive may no longer be available.
   */
  runsAnyMigration = false
  /**
   * Messages that are waiting to be logged, at most one for each entry. Whoever applies the entries takes and
   * logs them.
   */
  readonly findings: Array<string> = []
  /**
   * The index of the last entry which suggests that this state differs from the leader's, or 0.
   * `DatabaseBackend` also sets it, at a stale entry. When it advances, the applier asks for a consistency
   * check.
   */
  suspectIndex = 0

  constructor(machine: string, ownEngine: EngineVersion) {
    this.machine = machine
    this.ownEngine = ownEngine
  }

  restore(section: Saved): void {
    this.saved = Struct.pick(section, ["differences", "engine", "engineChangeIndex"])
  }

  /**
   * Whether the version that the log has named last differs from the given one, by default from this node's.
   * It is `false` if the log has not named any yet.
   */
  differsFrom({ name }: EngineVersion = this.ownEngine): boolean {
    return this.saved.engine !== undefined && this.saved.engine.name !== name
  }

  /** Records that the `Migration` entry at `index` has named this engine version. */
  setEngine(engine: EngineVersion, index: LogIndex): void {
    this.saved = this.withEngine(engine, index)
  }

  /**
   * Returns what `setEngine` would save, without changing anything. `MigrationPlan` needs that in advance.
   */
  withEngine(engine: EngineVersion, index: LogIndex): Saved {
    return { ...this.saved, engine, ...(this.differsFrom(engine) && { engineChangeIndex: index }) }
  }

  /**
   * Throws `EngineMismatch` if this node's engine version is not the leader's, unless `runsAnyMigration` is
   * set. The node cannot simply try the migration and compare, because the log has no result of it. A
   * migration may even fail on one version and succeed on another.
   */
  beforeMigration(migration: string, index: number): void {
    if (!this.differsFrom()) return
    if (!this.runsAnyMigration)
      throw this.toMismatch(`the entry at index ${index} runs ${migration}, whose result could differ`)
    const { name, runtime } = this.saved.engine!
    this.report(
      `the cluster ran ${migration} at index ${index} on ${name}, but it is being run here on ${this.ownEngine.name}, and its result could differ. To be sure, use ${runtime}`
    )
  }

  /**
   * Called for each write whose replay has a different result than its evaluation. Throws `EngineMismatch` if
   * the leader had a different engine version. Otherwise it adds the result to the hash that the digest
   * covers.
   */
  onDifference(command: string, index: number, { detail, result }: ReplayDifference): void {
    const finding = `in the command ${command} at index ${index}, ${detail}`
    if (this.differsFrom()) throw this.toMismatch(finding)
    const bytes = new TextEncoder().encode(`${index} ${result}`)
    this.saved = { ...this.saved, differences: StateDigest.ofBytes(bytes, this.saved.differences) }
    const isEntryReported = this.suspectIndex === index
    if (isEntryReported) return
    this.suspectIndex = index
    this.report(
      `${finding}. Both ran ${this.ownEngine.name}, so one of the two databases is damaged, and the node ` +
        "that differs from the majority will stop. If that is the leader, this command may have had a " +
        "different effect than its caller was told: check its rows"
    )
  }

  /** Removes the messages that are waiting to be logged, and returns them. */
  takeFindings(): ReadonlyArray<string> {
    return this.findings.splice(0)
  }

  private report(finding: string): void {
    this.findings.push(ErrorText.escape(`${this.machine}: ${finding}`))
  }

  private toMismatch(detail: string): EngineMismatch {
    return new EngineMismatch({
      machine: this.machine,
      own: this.ownEngine,
      needed: this.saved.engine!,
      detail
    })
  }
}
