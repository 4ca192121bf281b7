/**
 * The compiler checks these: `pnpm check` fails if an application can reach further into Raft, or `apply`
 * loses its type.
 */
import type * as Effect from "effect/Effect"
import { expectTypeOf, it } from "vitest"
import type { MachineHost } from "../../src/internal/machines/host/MachineHost.ts"
import type { Reply } from "../../src/internal/machines/sessions/EntryResult.ts"
import type { Application, NotYet } from "../../src/internal/raft/Application.ts"
import type { Node } from "../../src/internal/raft/node/Node.ts"
import type { CommandFailed } from "../../src/RaftError.ts"

type Internals = Pick<Node, "applied" | "applyCh" | "mailbox" | "stateRef" | "status" | "store" | "writes">

it("the machines have neither the whole node, nor its queues, nor its writable state", () => {
  expectTypeOf<Extract<keyof MachineHost, keyof Internals | "node" | "raft">>().toBeNever()
  expectTypeOf<keyof MachineHost["checked"]>().toEqualTypeOf<"await" | "isOpen" | "whenOpen">()
  expectTypeOf<Extract<keyof MachineHost["health"], "setDiverged">>().toBeNever()
  expectTypeOf<keyof MachineHost["snapshots"]>().toEqualTypeOf<"reader">()
})

it("the machines cannot send a message of the rules", () => {
  expectTypeOf<Parameters<MachineHost["peers"]["send"]>[1]>().toEqualTypeOf<Uint8Array>()
  expectTypeOf<Parameters<MachineHost["peers"]["reply"]>[1]["_tag"]>().toEqualTypeOf<"ForwardReply">()
})

it("apply returns a reply, a failure or a postponement, and the proposer gets only the reply", () => {
  expectTypeOf<ReturnType<Application<Reply>["apply"]>>().toEqualTypeOf<Reply | CommandFailed | NotYet>()
  expectTypeOf<
    Effect.Success<ReturnType<MachineHost["proposals"]["await"]>>["reply"]
  >().toEqualTypeOf<Reply>()
  expectTypeOf<Extract<Reply, CommandFailed>>().toBeNever()
})
