/**
 * The list of runners, as a part of the replicated state of `ClusterMachine`. In Effect's cluster, a _runner_
 * is a process that executes the work of some shards. Effect divides the shards among the runners on this
 * list, and each of them then acquires the locks of its shards (see `ShardLocks`).
 *
 * A registration is a lease. A runner that stops renewing it is taken off the list, and must register again.
 *
 * Effect identifies a runner by its address. But two processes can have the same address, after a restart or
 * because of a wrong configuration, so registrations and locks belong to processes. The first process to
 * register at an address is _present_, which means that it is on the list. A second one is recorded too, but
 * it is _absent_ and gets no locks until the first one has left or its lease has expired.
 *
 * Each registered process gets a _machine id_, a number that Effect puts into the ids of the messages that
 * the process sends, to make them unique. An absent process can send messages too, so it also has its own.
 */
import { type ApplyMeta, hasLeaseEnded } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import type { ShardLocks } from "./ShardLocks.ts"

/** The fields with which a command says which process it is about. This is usually its sender. */
export const Sender = {
  address: Schema.String,
  /** The unique name of the process. If it is omitted, the address serves as the name. */
  process: Schema.optionalKey(Schema.String)
}
export type Sender = Schema.Struct.Type<typeof Sender>

export const processOf = ({ address, process = address }: Sender): string => process

/**
 * The record of a process that has registered. It is kept after the process has left, to reserve its machine
 * id (see `takeMachineId`).
 */
export const Runner = Schema.TaggedStruct("Runner", {
  ...Sender,
  /** The id of the Raft node that runs in this process. A process that is only a client has none. */
  node: Schema.optionalKey(Schema.String),
  /** The runner as Effect's cluster encodes it. */
  runner: Schema.String,
  isHealthy: Schema.Boolean,
  /**
   * Whether the process is on the list of runners. It is `false` if the process has unregistered, was removed
   * because its lease had expired, or found its address taken when it registered.
   */
  isPresent: Schema.Boolean,
  machineId: Schema.Natural,
  /** The `meta.uptimeMillis` of the command that started or last renewed the lease. */
  renewedMillis: Schema.Finite,
  ttlMillis: Schema.Finite
})
export type Runner = typeof Runner.Type

interface Registration extends Omit<Runner, "_tag" | "isPresent" | "machineId" | "renewedMillis"> {
  /** The earlier processes of the same node, which have exited. */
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

/** Effect's message ids have 10 bits for the machine id. */
const machineIdCount = 1024

export class Runners {
  private readonly locks: ShardLocks
  /** All records, of both present and absent processes, by the name of the process. */
  private readonly byProcess = new Map<string, Runner>()

  constructor(locks: ShardLocks) {
    this.locks = locks
  }

  /** The records for a snapshot. */
  records(): Iterable<Runner> {
    return this.byProcess.values()
  }

  /** Adds a record from a snapshot. */
  restore(runner: Runner): void {
    this.put(runner)
  }

  /**
   * Registers a process, and returns its machine id. A process that registers again keeps its id. If its
   * address is taken, the process is recorded as absent, and has to register again once the address is free.
   *
   * A node runs in one process at a time, so the node's `previous` processes have exited. Their locks are
   * released here, so that their work can continue without waiting for the locks to expire.
   *
   * The sender lists those processes, because it would be wrong to remove all other processes of the node.
   * This command may be applied late, after its sender has crashed and the node has restarted, and it would
   * then release the locks of the new process.
   */
  register({ previous = [], ...registration }: Registration, meta: ApplyMeta): number {
    this.unregisterExpired(meta)
    for (const process of previous) {
      const exited = this.byProcess.get(process)
      if (exited !== undefined) this.unregister(exited)
      this.locks.releaseAll(process)
    }
    const isPresent = !this.isTaken(registration, meta)
    const machineId = this.byProcess.get(processOf(registration))?.machineId ?? this.takeMachineId()
    const renewedMillis = meta.uptimeMillis
    this.put({ _tag: "Runner", ...registration, isPresent, machineId, renewedMillis })
    return machineId
  }

  /** Whether another process is present at the sender's address, with a lease that has not expired. */
  isTaken(sender: Sender, meta: ApplyMeta): boolean {
    return this.current().some(
      (other) =>
        other.address === sender.address &&
        processOf(other) !== processOf(sender) &&
        !hasLeaseEnded(other, meta)
    )
  }

  /** Takes a process off the list. It keeps its locks, because it may still be stopping its work. */
  unregister(sender: Sender): void {
    this.update(sender, { isPresent: false })
  }

  /** Records the result of Effect's health check for the process that is present at this address. */
  setHealth(address: string, isHealthy: boolean): void {
    for (const runner of this.current()) {
      if (runner.address === address) this.update(runner, { isHealthy })
    }
  }

  /**
   * Renews the sender's lease, and unregisters the other runners whose leases have expired. A process that is
   * already absent stays absent, until it registers again.
   */
  renew(sender: Sender, meta: ApplyMeta): void {
    this.update(sender, { renewedMillis: meta.uptimeMillis })
    this.unregisterExpired(meta)
  }

  /**
   * The processes of a node that have registered with this address, and are still present or still hold
   * locks. A restarted node passes them to `register` as `previous`.
   */
  processesOf(node: string, address: string): ReadonlyArray<string> {
    return Array.from(this.byProcess.values())
      .filter((runner) => runner.node === node && runner.address === address)
      .filter((runner) => runner.isPresent || this.locks.hasLocks(processOf(runner)))
      .map(processOf)
  }

  /** The list of runners: the processes that are present. */
  current(): ReadonlyArray<Runner> {
    return Array.from(this.byProcess.values()).filter(({ isPresent }) => isPresent)
  }

  private put(runner: Runner): void {
    this.byProcess.set(processOf(runner), runner)
  }

  /** Changes some fields of a process's record. It does nothing if the process has none. */
  private update(sender: Sender, changes: Partial<Runner>): void {
    const runner = this.byProcess.get(processOf(sender))
    if (runner !== undefined) this.put({ ...runner, ...changes })
  }

  /** No timer does this. An expired runner stays on the list until another process registers or renews. */
  private unregisterExpired(meta: ApplyMeta): void {
    for (const runner of this.current()) {
      if (hasLeaseEnded(runner, meta)) this.unregister(runner)
    }
  }

  /**
   * Chooses the machine id of a new process. An absent process may still send messages, while it shuts down
   * or waits for its address, so an id is reused as late as possible. The choices are, in this order:
   *
   * 1. The lowest id that no process has had.
   * 2. The id of the absent process whose last renewal is the oldest. That process's record is deleted.
   * 3. If all processes are present, the id of the one whose last renewal is the oldest. It is then shared.
   */
  private takeMachineId(): number {
    const runners = Array.from(this.byProcess.values())
    const usedIds = new Set(runners.map(({ machineId }) => machineId))
    for (let id = 0; id < machineIdCount; id++) {
      if (!usedIds.has(id)) return id
    }
    const previousOwner = runners.toSorted(absentThenOldestFirst)[0]!
    if (!previousOwner.isPresent) this.byProcess.delete(processOf(previousOwner))
    return previousOwner.machineId
  }
}

/** Sorts absent processes before present ones, and each of the two groups by the time of the last renewal. */
const absentThenOldestFirst = (one: Runner, other: Runner): number => {
  if (one.isPresent !== other.isPresent) return one.isPresent ? 1 : -1
  return one.renewedMillis - other.renewedMillis
}
