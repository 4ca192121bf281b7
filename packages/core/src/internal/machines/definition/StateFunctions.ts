/**
 * Wraps the functions of a definition that make, save or restore a state, for `Results.addChecks`. Node runs
 * TypeScript without checking its types, so they may return anything. If one returns a wrong value, its
 * wrapper throws an error that names the function and the fix.
 *
 * `name` is the name of the state machine. Each `where` names a function in a message.
 */
import * as Predicate from "effect/Predicate"
import type { PlainSchema, Structure } from "./Definition.ts"
import { checkFunctions, explain, isPromiseOrEffect, makeMatcher, refuseAsync } from "./WrongValues.ts"

/**
 * Wraps a function that must return a state, such as `migrate`. The wrapper throws if it returns nothing, a
 * Promise or an Effect, unless `schema` accepts that value.
 */
export const checkedStateMaker = <Args extends Array<unknown>>(
  where: string,
  make: (...args: Args) => unknown,
  schema?: PlainSchema
) => {
  const run = refuseAsync(where, make)
  const isState = makeMatcher(schema)
  return (...args: Args): unknown => {
    const state = run(...args)
    if ((state === undefined || isPromiseOrEffect(state)) && !isState(state))
      throw new Error(explain(`${where} returned`, state, "Return the state"))
    return state
  }
}

/**
 * Wraps the functions with which a Structure is saved, restored and compared. Without these checks, an
 * invalid snapshot would be noticed only when it is restored, and by then the log that it replaces has been
 * deleted.
 */
export const checkedStructure = (name: string, structure: Structure<unknown>): Structure<unknown> => {
  const { hasOwnQuota, databasePort, limits, signature, trackReads, validate } = structure
  return {
    ...(databasePort && { databasePort }),
    ...(hasOwnQuota && { hasOwnQuota }),
    ...(signature !== undefined && { signature }),
    ...(trackReads && { trackReads }),
    ...(limits && { limits }),
    ...(validate && { validate }),
    snapshot: checkedSnapshot(name, structure),
    restore: checkedRestore(name, structure),
    ...(structure.digest && { digest: checkedDigest(name, structure) })
  }
}

const checkedSnapshot =
  (name: string, structure: Structure<unknown>): Structure<unknown>["snapshot"] =>
  (state) => {
    const where = `the snapshot of ${name}`
    const chunks: unknown = structure.snapshot(state)
    // A single Uint8Array is iterable too, but it would yield numbers.
    if (!Predicate.isIterable(chunks) || chunks instanceof Uint8Array || isPromiseOrEffect(chunks))
      throw new Error(
        explain(`${where} returned`, chunks, "Return an iterable of Uint8Array, such as [bytes]")
      )
    return { [Symbol.iterator]: () => checkedChunks(where, chunks) }
  }

function* checkedChunks(where: string, chunks: Iterable<unknown>): Generator<Uint8Array> {
  for (const chunk of chunks) {
    if (!(chunk instanceof Uint8Array))
      throw new Error(explain(`${where} contains`, chunk, "Encode each chunk as a Uint8Array"))
    yield chunk
  }
}

const checkedRestore =
  (name: string, structure: Structure<unknown>): Structure<unknown>["restore"] =>
  (origin) => {
    const restoration = structure.restore(origin)
    checkFunctions(`the restore function of ${name}`, restoration, ["add", "finish"])
    return {
      ...restoration,
      add: (chunk) => restoration.add(chunk),
      finish: checkedStateMaker(`the finish function of ${name}`, (current) => restoration.finish(current))
    }
  }

const checkedDigest =
  (name: string, structure: Structure<unknown>): NonNullable<Structure<unknown>["digest"]> =>
  (state) => {
    const returned = `the digest of ${name} returned`
    const fix = "Return a function that returns undefined while it works, and then a natural number"
    const step = structure.digest!(state)
    if (typeof step !== "function") throw new Error(explain(returned, step, fix))
    return () => {
      const digest = step()
      if (digest === undefined || (Number.isSafeInteger(digest) && digest >= 0)) return digest
      throw new Error(explain(`${returned} a function that ended with`, digest, fix))
    }
  }
