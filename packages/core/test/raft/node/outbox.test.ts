/** Messages that wait for a write. */
import { assert, it } from "@effect/vitest"
import type { SendWhenDurable } from "../../../src/internal/raft/consensus/Action.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import { Outbox } from "../../../src/internal/raft/node/Outbox.ts"
import * as Build from "../../support/consensus/Build.ts"

it("keeps one answer for each write while a disk hangs, however many heartbeats ask", () => {
  const sent: Array<RaftMessage> = []
  const outbox = new Outbox((_to, message) => void sent.push(message))
  const answer = (writeSeq: number, round: number): SendWhenDurable => ({
    _tag: "SendWhenDurable",
    writeSeq,
    to: NodeId.make("n1"),
    message: Build.accepted({ term: 1, match: 0, round })
  })
  for (let round = 1; round <= 100; round++) outbox.release([answer(5, round), answer(6, round)], 4)
  assert.deepStrictEqual(sent, [])
  const last = Build.accepted({ term: 1, match: 0, round: 100 })
  outbox.release([], 6)
  assert.deepStrictEqual(sent, [last, last])
})
