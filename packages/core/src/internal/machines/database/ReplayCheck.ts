/**
 * Decides what it means when the replay of a command has a different result than its evaluation on the leader
 * (see docs/decisions/checked-replay.md). That depends on the _engine_, which for a SQL machine is the
 * version of SQLite:
 *
 * - **With the leader's engine, the majority is right.** Somebody's files are damaged, perhaps the leader's.
 *   The node keeps its own result and adds it to the digest, so that the next consistency check stops the
 *   minority.
 * - **With a different engine, the entry is right.** The node stops without committing.
 *
 * Every `Migration` entry names the leader's engine, and a leader evaluates commands only while the last one
 * names its own. Such an entry also renames the state. So a command that is not stale was evaluated on the
 * engine that the log named last.
 */
import * as Struct from "effect/Struct"
import type { Difference, EngineVersion } from "../model/DatabasePort.ts"
import { EngineMismatch } from "../../../RaftError.ts"
import * as ErrorText from "../../util/ErrorText.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { Section } from "../model/SnapshotMeta.ts"
import * as StateDigest from "../model/StateDigest.ts"

type Saved = Pick<Section, "differences" | "engine" | "engineChangeIndex">

export class ReplayCheck {
  private readonly machine: string
  readonly ownEngine: EngineVersion
  /** Replicated state, which snapshots contain. */
  saved: Saved = {}
  /** Set for an export, because the engine of an old archive may no longer be available. */
  runsAnyMigration = false
  /** Lines for the log, at most one for each entry. Whoever applies the entries takes them out. */
  readonly findings: Array<string> = []
  /** The last entry which suggests that this state differs from the leader's, or 0. */
  suspectIndex = 0

  constructor(machine: string, ownEngine: EngineVersion) {
    this.machine = machine
    this.ownEngine = ownEngine
  }

  restore(section: Saved): void {
    this.saved = Struct.pick(section, ["differences", "engine", "engineChangeIndex"])
  }

  /** Whether the log has last named a different engine than this one. */
  differsFrom({ name }: EngineVersion = this.ownEngine): boolean {
    return this.saved.engine !== undefined && this.saved.engine.name !== name
  }

  /** The entry at `index` names the leader's engine. */
  setEngine(engine: EngineVersion, index: LogIndex): void {
    this.saved = this.withEngine(engine, index)
  }

  withEngine(engine: EngineVersion, index: LogIndex): Saved {
    return { ...this.saved, engine, ...(this.differsFrom(engine) && { engineChangeIndex: index }) }
  }

  /**
   * A migration has no logged result to compare with, and may even fail on one engine only. Throws
   * `EngineMismatch`.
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

  /** Throws `EngineMismatch` if the leader had a different engine. */
  onDifference(command: string, index: number, { detail, result }: Difference): void {
    const finding = `in the command ${command} at index ${index}, ${detail}`
    if (this.differsFrom()) throw this.toMismatch(finding)
    const bytes = new TextEncoder().encode(`${index} ${result}`)
    this.saved = { ...this.saved, differences: StateDigest.ofBytes(bytes, this.saved.differences) }
    if (this.suspectIndex === index) return
    this.suspectIndex = index
    this.report(
      `${finding}. Both ran ${this.ownEngine.name}, so one of the two databases is damaged, and the node ` +
        "that differs from the majority will stop. If that is the leader, this command may have had a " +
        "different effect than its caller was told: check its rows"
    )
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
