/**
 * Tests the `Outbox` on its own. It holds a message back until the write on which the message depends is
 * durable. Writes are numbered, and `release(actions, durableSeq)` takes new messages together with the
 * number of the last durable write.
 */
import { assert, it } from "@effect/vitest"
import type { SendWhenDurable } from "../../../src/internal/raft/consensus/Action.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import { Outbox } from "../../../src/internal/raft/node/Outbox.ts"
import * as Build from "../../support/consensus/Build.ts"

/** A follower's answer to the heartbeat with the number `round`. */
const acknowledgement = (round: number) => Build.accepted({ term: 1, match: 0, round })

const sendAfterWrite = (writeSeq: number, message: RaftMessage): SendWhenDurable => ({
  _tag: "SendWhenDurable",
  writeSeq,
  to: NodeId.make("n1"),
  message
})

it("while a disk hangs, only the latest acknowledgement for each pending write is kept", () => {
  const sent: Array<RaftMessage> = []
  const outbox = new Outbox((_to, message) => {
    sent.push(message)
  })

  // The disk hangs after write 4. Each of 100 heartbeats produces acknowledgements for writes 5 and 6.
  for (let round = 1; round <= 100; round++) {
    const actions = [sendAfterWrite(5, acknowledgement(round)), sendAfterWrite(6, acknowledgement(round))]
    outbox.release(actions, 4)
  }
  assert.deepStrictEqual(sent, [])

  // Both writes become durable.
  outbox.release([], 6)
  assert.deepStrictEqual(sent, [acknowledgement(100), acknowledgement(100)])
})
