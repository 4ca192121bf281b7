/** The functions of a method whose payload is a `Schema.Class` get an instance of it, as their types say. */
import * as Record from "effect/Record"
import * as Classes from "./Classes.ts"
import type { AnySchemas, WrittenDefinition } from "./Machine.ts"
import { synchronous } from "./Results.ts"

type Handler = (state: unknown, payload: object, ...rest: Array<unknown>) => unknown

const adaptMethod = <Method extends AnySchemas>(method: Method, tag: string): Method => {
  // `checkDefinition` reports a method or a function that is missing.
  if (!Classes.isClass(method?.payload)) return method
  const construct = Classes.makeConstructor(method.payload)
  const adapted = { ...method } as Record<string, unknown>
  for (const key of ["allow", "apply", "read", "open"]) {
    if (typeof adapted[key] !== "function") continue
    const handler = synchronous(`the ${key} of ${tag}`, adapted[key] as Handler)
    // A copy, because the next version may pass an instance of its own class to the previous handler.
    adapted[key] = (state: unknown, payload: object, ...rest: Array<unknown>) =>
      handler(state, construct({ ...payload }), ...rest)
  }
  const codec = method.codecs?.payload
  if (codec !== undefined) {
    const encode = (payload: object) => codec.encode(construct(payload))
    adapted["codecs"] = { ...method.codecs, payload: { encode, decode: codec.decode } }
  }
  return adapted as Method
}

/** Jobs have their handlers elsewhere; see `JobRunner`. */
export const withInstances = (definition: WrittenDefinition): WrittenDefinition => {
  const { commands, queries, streams } = definition
  return {
    ...definition,
    ...(commands && { commands: Record.map(commands, adaptMethod) }),
    ...(queries && { queries: Record.map(queries, adaptMethod) }),
    ...(streams && { streams: Record.map(streams, adaptMethod) })
  }
}
