/** Bugs in the rules for load spikes, pauses, slow disks and slow followers. */
import * as Aims from "./Aims.ts"
import type { Bug } from "./Bug.ts"

export const overloadBugs: ReadonlyArray<Bug> = [
  {
    name: "a leader with a long queue refuses the commands that it has just appended",
    claim: "a command that fails with the outcome none is never applied (docs/concepts/overload.md)",
    file: "raft/node/Settlement.ts",
    find: "if (admission.queue.size > 0) admission.onTurn(turn)",
    replace:
      'if (admission.queue.size > 10) refuse(turn.proposed.flat(), toRefusal("TooMuchUncommitted", after))\n' +
      "if (admission.queue.size > 0) admission.onTurn(turn)",
    // Without the checks of progress, so that the oracle must find it.
    aim: Aims.all(Aims.overloaded("a spike at the followers"), (plan) => ({ ...plan, checksProgress: false }))
  },
  {
    name: "a leader appends all commands that arrive",
    claim: "the log holds only a short time of work (docs/concepts/overload.md)",
    file: "raft/node/LogAdmission.ts",
    find: "(queue.size === 0 && refreshCapacity(state))",
    replace: "queue.size === 0",
    aim: Aims.overloaded("a spike at the leader, with a session")
  },
  {
    name: "a queue serves its oldest calls although their callers give up",
    claim: "a queue that loses calls prefers the newer ones (docs/concepts/overload.md)",
    file: "raft/calls/AdmissionQueue.ts",
    find: "isLifoPick ? this.newest : this.oldest",
    replace: "this.oldest",
    aim: Aims.overloaded("a spike of a remote client")
  },
  {
    name: "a queue that moves refuses its calls after one request timeout",
    claim: "patient callers are not refused (docs/concepts/overload.md)",
    file: "raft/calls/ProposalQueue.ts",
    find: "export const maxWaitTimeouts = 4",
    replace: "export const maxWaitTimeouts = 1",
    aim: Aims.overloaded("callers with and without a deadline")
  },
  {
    name: "a follower gives up on a command that still waits at the leader",
    claim: "patient callers are not refused (docs/concepts/overload.md)",
    file: "raft/node/Settlement.ts",
    find: "forwarder.reportQueued(nowMillis)",
    replace: "",
    aim: Aims.overloaded("callers with and without a deadline")
  },
  {
    name: "renewals wait behind the ordinary commands",
    claim: "a load spike costs nobody a lease (docs/concepts/overload.md)",
    file: "raft/calls/ProposalQueue.ts",
    find: "cost.hasOwnQueue ? cost : ",
    replace: "",
    aim: Aims.overloaded("a spike at the leader")
  },
  {
    name: "a leader leaves no capacity for a member that catches up",
    claim: "a node that was down catches up during a load spike (docs/concepts/overload.md)",
    file: "raft/node/LogAdmission.ts",
    find: " && !(throttle.isNeeded && throttle.isResting())",
    replace: "",
    aim: Aims.overloaded("a follower that catches up during a spike")
  },
  {
    name: "a leader rests for a member that stays slow",
    claim: "a slow member does not slow the cluster (docs/concepts/overload.md)",
    file: "raft/node/WriteThrottle.ts",
    find: "relativeSpeed > 1 / tolerance && ",
    replace: "",
    aim: Aims.overloaded("a slow follower during a spike")
  },
  {
    name: "a leader keeps a forwarded command whose caller has given up",
    claim:
      "a waiting command is dropped when its caller leaves, also if it was forwarded (docs/concepts/overload.md)",
    file: "raft/calls/ForwardReceiver.ts",
    find: "queued.get(from)!.set(requestId, abandon)",
    replace: "void abandon",
    aim: Aims.overloaded("a spike at the followers")
  },
  {
    name: "a pause lengthens the leader's lease",
    claim: "leases use the real time (docs/decisions/pauses-and-slow-disks.md)",
    file: "raft/consensus/Pauses.ts",
    find: "contactMillis: moved(known.contactMillis)",
    replace: "contactMillis: moved(known.contactMillis), confirmedMillis: moved(known.confirmedMillis)",
    aim: Aims.overloaded("a pause of the leader")
  },
  {
    name: "a node counts its own pause as silence of the others",
    claim: "a pause of all nodes causes no election (docs/decisions/pauses-and-slow-disks.md)",
    file: "raft/consensus/Pauses.ts",
    find: "role: withoutPause(state.role, pausedMillis, nowMillis)",
    replace: "role: withoutPause(state.role, 0, nowMillis)",
    aim: Aims.overloaded("pauses of all nodes")
  },
  {
    name: "a leader with a slow disk steps down although no other disk is faster",
    claim: "evenly slow disks cause no election (docs/decisions/pauses-and-slow-disks.md)",
    file: "raft/consensus/StepDown.ts",
    find: "isMoving || !isOvertaken(state)",
    replace: "isMoving",
    aim: Aims.overloaded("disks that get slow under a busy leader")
  },
  {
    name: "a busy leader's heartbeats all wait for its followers' disks",
    claim: "evenly slow disks cause no election (docs/decisions/pauses-and-slow-disks.md)",
    file: "raft/consensus/Replication.ts",
    find: "isRoundDue && needsEmptyHeartbeat(state, progress) ? [] : ",
    replace: "",
    aim: Aims.overloaded("disks that get slow under a busy leader")
  },
  {
    name: "a large command costs a leader no more than its handler, however slow the links are",
    claim: "small commands pass the large ones (docs/concepts/timeouts.md)",
    file: "raft/node/LinkWindow.ts",
    find: "fullSinceMillis ??= turnMillis",
    replace: "fullSinceMillis = undefined",
    aim: Aims.overloaded("slow small writes beside an import")
  },
  {
    name: "a leader answers each acknowledgement with another heartbeat",
    claim:
      "an idle leader sends one message to each follower in a heartbeat interval (docs/concepts/timeouts.md)",
    file: "raft/consensus/Replication.ts",
    find: "appliedIndex: message.appliedIndex,",
    replace: "appliedIndex: message.appliedIndex, sentRound: -1,",
    aim: Aims.overloaded("pauses of all nodes")
  },
  {
    name: "a leader sends entries to a follower that is full",
    claim: "a follower bounds the entries that it has not applied (docs/decisions/replication.md)",
    file: "raft/consensus/Replication.ts",
    find: "if (isFull || nextIndex > log.lastIndex)",
    replace: "if (nextIndex > log.lastIndex)",
    aim: Aims.overloaded("a follower that applies a fraction of the commands")
  },
  {
    name: "a follower that was full never gets entries again",
    claim: "applying alone frees capacity at a follower (docs/decisions/replication.md)",
    file: "raft/consensus/Replication.ts",
    find: "isFull: message.isFull,",
    replace: "isFull: progress.isFull || message.isFull,",
    aim: Aims.overloaded("a follower that applies a fraction of the commands")
  }
]
