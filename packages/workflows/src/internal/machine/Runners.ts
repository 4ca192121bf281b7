/**
 * The runners of the cluster, and when each was last heard of.
 *
 * By mistake, two processes may run with one address. So locks belong to a process, and the first one is the
 * runner, until it leaves or is silent for too long. The other one waits, and gets no locks. Both send
 * messages, so each has its own machine id.
 */
import { type ApplyMeta, hasLeaseEnded } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ShardLocks } from "./ShardLocks.ts"

/** The sender of a command. */
export const Sender = {
  address: Schema.String,
  /** Names the process; the address if it is absent. */
  process: Schema.optionalKey(Schema.String)
}
export type Sender = Schema.Struct.Type<typeof Sender>

export const processOf = ({ address, process = address }: Sender): string => process

/**
 * A process that has registered. Its machine id stays reserved as long as others are free, also when it has
 * left.
 */
export const Runner = Schema.TaggedStruct("Runner", {
  ...Sender,
  /** The node of the state machine in this process, if it has one. A node has one process at a time. */
  node: Schema.optionalKey(Schema.String),
  /** The runner as Effect's cluster encodes it. */
  runner: Schema.String,
  isHealthy: Schema.Boolean,
  /** Whether it is the runner with its address. It may have left, or wait for another process. */
  isPresent: Schema.Boolean,
  machineId: Schema.Natural,
  renewedMillis: Schema.Finite,
  ttlMillis: Schema.Finite
})
export type Runner = typeof Runner.Type

interface Registration extends Omit<Runner, "_tag" | "isPresent" | "machineId" | "renewedMillis"> {
  /** The processes of the node that have ended. */
  readonly previous?: ReadonlyArray<string>
}

/** Another process is already registered at the address of the runner that is asking for locks. */
export class AddressTaken extends Schema.TaggedError<AddressTaken>()("AddressTaken", {
  address: Schema.String
}) {
  override get message() {
    return (
      `Another process is registered as runner ${this.address}, so this one gets no work. Give each process its own runner address. ` +
      "If the other one has crashed, this one takes over when its locks expire"
    )
  }
}

/** The number of machine ids. They are a part of the ids of messages. */
const machineIds = 1024

export class Runners {
  private readonly locks: ShardLocks
  private readonly byProcess = new Map<string, Runner>()

  constructor(locks: ShardLocks) {
    this.locks = locks
  }

  records(): Iterable<Runner> {
    return this.byProcess.values()
  }

  restore(runner: Runner): void {
    this.byProcess.set(processOf(runner), runner)
  }

  /**
   * Adds a process, and returns its machine id. It waits if another one is the runner with its address.
   *
   * A node has one process at a time, so the work of its `previous` ones continues at once. They are named,
   * because this command may come late, when its sender has crashed and the node has a new process.
   */
  register({ previous = [], ...registration }: Registration, meta: ApplyMeta): number {
    this.removeSilent(meta)
    for (const process of previous) {
      const ended = this.byProcess.get(process)
      if (ended !== undefined) this.unregister(ended)
      this.locks.releaseAll(process)
    }
    const isPresent = !this.isTaken(registration, meta)
    const machineId = this.byProcess.get(processOf(registration))?.machineId ?? this.takeMachineId()
    const renewedMillis = meta.uptimeMillis
    this.restore({ _tag: "Runner", ...registration, isPresent, machineId, renewedMillis })
    return machineId
  }

  /** Whether another process is the runner with the address of this one. */
  isTaken(sender: Sender, meta: ApplyMeta): boolean {
    return this.current().some(
      (other) =>
        other.address === sender.address &&
        processOf(other) !== processOf(sender) &&
        !hasLeaseEnded(other, meta)
    )
  }

  unregister(sender: Sender): void {
    this.change(sender, { isPresent: false })
  }

  setHealth(address: string, isHealthy: boolean): void {
    for (const runner of this.current()) if (runner.address === address) this.change(runner, { isHealthy })
  }

  /** The process is alive. A runner that was silent for too long has to register again. */
  renew(sender: Sender, meta: ApplyMeta): void {
    this.change(sender, { renewedMillis: meta.uptimeMillis })
    this.removeSilent(meta)
  }

  /** The processes of a node that are runners with this address, or still have locks. */
  processesOf(node: string, address: string): ReadonlyArray<string> {
    return Array.from(this.byProcess.values())
      .filter((runner) => runner.node === node && runner.address === address)
      .filter((runner) => runner.isPresent || this.locks.hasLocks(processOf(runner)))
      .map(processOf)
  }

  current(): ReadonlyArray<Runner> {
    return Array.from(this.byProcess.values()).filter(({ isPresent }) => isPresent)
  }

  private change(sender: Sender, change: Partial<Runner>): void {
    const runner = this.byProcess.get(processOf(sender))
    if (runner !== undefined) this.restore({ ...runner, ...change })
  }

  private removeSilent(meta: ApplyMeta): void {
    for (const runner of this.current()) if (hasLeaseEnded(runner, meta)) this.unregister(runner)
  }

  /**
   * The lowest id that no process has had. If there is none, that of the process that has been absent for the
   * longest time, because one may still send messages while it leaves or waits. With more runners than ids,
   * two share one.
   */
  private takeMachineId(): number {
    const taken = new Set(Array.from(this.byProcess.values(), ({ machineId }) => machineId))
    for (let id = 0; id < machineIds; id++) if (!taken.has(id)) return id
    const [oldest] = Array.from(this.byProcess.values()).toSorted(
      (a, b) => Number(a.isPresent) - Number(b.isPresent) || a.renewedMillis - b.renewedMillis
    )
    if (!oldest!.isPresent) this.byProcess.delete(processOf(oldest!))
    return oldest!.machineId
  }
}
