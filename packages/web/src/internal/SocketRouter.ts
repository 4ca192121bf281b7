/**
 * Checks the method, shape and size of each request on a page's WebSocket, before `SocketProtocol` passes it
 * to the `RpcServer`. A request that fails a check is redirected to `refuseRpc`. `SocketHandler` has the
 * handlers of all RPCs.
 */
import type { Contract } from "@effect-raft/core/Contract"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type { ApiError } from "../ApiError.ts"
import * as Errors from "./Errors.ts"
import * as Rpcs from "./Rpcs.ts"
import type * as SocketProtocol from "./SocketProtocol.ts"
import * as WebCalls from "./WebCalls.ts"
import { deployInProgress } from "./WebInput.ts"

/**
 * The limit for the frame of any request but a command. It is small because a live query keeps its input in
 * memory, and matches what Node allows for the URL of a query over HTTP.
 */
const maxQueryBytes = 16 * 1024

/**
 * The shape of the payload for each kind of request. The `input` in a payload is not checked here: that may
 * take long, so `WebCalls` does it once the call has been admitted.
 */
const payloads = {
  command: {
    isValid: Schema.is(Rpcs.Command),
    expected: "a command must be { key, caller, follows, input }"
  },
  query: { isValid: Schema.is(Rpcs.Query), expected: "a query must be { id, input }" },
  once: { isValid: Schema.is(Rpcs.Once), expected: "a one-time query must be { input }" },
  states: { isValid: Schema.is(Rpcs.StatesRequest), expected: `${Rpcs.states} must be { after, keys }` },
  hello: { isValid: Predicate.isObject, expected: `${Rpcs.hello} must be {}` }
}

type Kind = keyof typeof payloads

/** The kind of each RPC that a page may call, by its name. */
const listMethods = ({ commands = {}, queries = {} }: Contract) =>
  new Map<string, Kind>([
    [Rpcs.hello, "hello"],
    [Rpcs.states, "states"],
    ...Object.keys(commands).map((name) => [name, "command"] as const),
    ...Object.keys(queries).map((name) => [name, "query"] as const),
    ...Object.keys(queries).map((name) => [Rpcs.toOnce(name), "once"] as const)
  ])

/**
 * The name of an internal RPC that fails with its payload. A request that cannot be served is turned into a
 * call of it, so that the request fails with an `ApiError`, and the socket's other calls go on.
 */
export const refuseRpc = "~refuse"

/** The header in which the router tells a handler the size of its request's frame, which the limits count. */
const sizeHeader = "frame bytes"

/** What the `RpcServer` passes to a handler besides the payload. */
export interface Metadata {
  readonly headers: Readonly<Record<string, string>>
}

export const frameBytesOf = (headers: Metadata["headers"]): number => Number(headers[sizeHeader])

type Router = Pick<SocketProtocol.Options, "route" | "kindOf">

export const make = (contract: Contract, service: WebCalls.Service, maxCommandBytes: number): Router => {
  const methods = listMethods(contract)

  const findRefusal = (name: string, payload: unknown, bytes: number): ApiError | undefined => {
    const kind = methods.get(name)
    // During a deploy, the page may be newer than this server, and should try again instead of giving up.
    if (kind === undefined)
      return WebCalls.apisDiffer(service)
        ? deployInProgress
        : Errors.make(400, `This server has no method ${name.slice(0, 100)}; reload the page`)
    const { expected, isValid } = payloads[kind]
    if (!isValid(payload)) return Errors.make(400, `The payload of ${expected}`)
    const maxBytes = kind === "command" ? maxCommandBytes : maxQueryBytes
    return bytes > maxBytes
      ? Errors.make(413, `The input is too large; at most ${maxBytes} bytes are allowed`)
      : undefined
  }

  const route: Router["route"] = (request, bytes) => {
    const refusal = findRefusal(request.tag, request.payload, bytes)
    return {
      ...request,
      headers: [[sizeHeader, `${bytes}`]],
      ...(refusal && { tag: refuseRpc, payload: refusal })
    }
  }

  const kindOf: Router["kindOf"] = (name) => {
    const kind = methods.get(name)
    if (kind === "command") return "writes"
    return kind === "once" ? "reads" : undefined
  }

  return { route, kindOf }
}
