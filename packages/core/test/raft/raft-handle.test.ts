/**
 * Tests the boundary between Raft and the state machines that run on top of it. The state machines' code
 * reaches Raft only through `MachineHost`, which extends `RaftHandle`, and Raft calls it through
 * `Application`.
 *
 * All assertions are about types, so they fail in `pnpm check`, and not when the tests run. A failure means
 * that the state machines can reach further into Raft than before, or that a reply has lost its type.
 */
import type * as Effect from "effect/Effect"
import { expectTypeOf, it } from "vitest"
import type { MachineHost } from "../../src/internal/machines/host/MachineHost.ts"
import type { Reply } from "../../src/internal/machines/sessions/EntryResult.ts"
import type { Application, NotYet } from "../../src/internal/raft/Application.ts"
import type { Node } from "../../src/internal/raft/node/Node.ts"
import type { CommandFailed } from "../../src/RaftError.ts"

/** The parts of a node that only Raft may use. `Pick` makes the compiler notice if one is renamed. */
type Internals = Pick<Node, "applied" | "applyCh" | "mailbox" | "stateRef" | "status" | "store" | "writes">

it("the state machines have neither the whole node, nor its queues, nor its writable state", () => {
  expectTypeOf<Extract<keyof MachineHost, keyof Internals | "node" | "raft">>().toBeNever()
})

it("the state machines can only observe the start check, a divergence and Raft's snapshots", () => {
  // `checked` opens when a starting node has compared its state with the recorded digests and its peers'.
  expectTypeOf<keyof MachineHost["checked"]>().toEqualTypeOf<"await" | "isOpen" | "whenOpen">()
  expectTypeOf<Extract<keyof MachineHost["health"], "setDiverged">>().toBeNever()
  expectTypeOf<keyof MachineHost["snapshots"]>().toEqualTypeOf<"reader">()
})

it("the state machines cannot send Raft's own messages, such as AppendEntries", () => {
  // They can send only opaque bytes, and the reply to a forwarded command.
  expectTypeOf<Parameters<MachineHost["peers"]["send"]>[1]>().toEqualTypeOf<Uint8Array>()
  expectTypeOf<Parameters<MachineHost["peers"]["reply"]>[1]["_tag"]>().toEqualTypeOf<"ForwardReply">()
})

it("apply returns a reply, a failure or a postponement, and the proposer gets only the reply", () => {
  expectTypeOf<ReturnType<Application<Reply>["apply"]>>().toEqualTypeOf<Reply | CommandFailed | NotYet>()
  type ProposalResult = Effect.Success<ReturnType<MachineHost["proposals"]["await"]>>
  expectTypeOf<ProposalResult["reply"]>().toEqualTypeOf<Reply>()
  expectTypeOf<Extract<Reply, CommandFailed>>().toBeNever()
})
