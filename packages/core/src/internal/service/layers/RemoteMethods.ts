/**
 * Makes a remote client of a state machine, in a program that never starts a node. This file must not import
 * the code of a node, or the CLI would load all of Raft for each `effect-raft get`.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { ClientOptions, InvalidOptions } from "../../../RaftConfig.ts"
import type * as StateMachine from "../../../StateMachine.ts"
import { compile } from "../../machines/definition/Compiler.ts"
import type { WrittenDefinition } from "../../machines/definition/Machine.ts"
import type { RaftClientTransport } from "../ports/RaftClientTransport.ts"
import * as ClientChannel from "./ClientChannel.ts"
import * as Methods from "./Methods.ts"

/**
 * Returns the methods that a state machine's `layerClient` would provide, without making its class. The class
 * also has the layers that start a node, so a program that makes it loads the node's code too.
 *
 * `define` must define the state machine with the function that it is given in place of
 * `StateMachine.Service`. That function only compiles a definition, so `define` may do nothing with its
 * result but return it, or name it as `previous`.
 */
export const make = Effect.fnUntraced(function* <Class extends StateMachine.Any>(
  define: (service: typeof StateMachine.Service) => Class,
  options: ClientOptions
): Effect.fn.Return<Class["Service"], InvalidOptions, RaftClientTransport | Scope.Scope> {
  const compileOnly = () => (name: string, written: WrittenDefinition) => ({
    internals: { machine: compile(name, written) }
  })
  const { machine } = define(compileOnly as never).internals
  return Methods.make(machine, yield* ClientChannel.connect(machine, options))
})
