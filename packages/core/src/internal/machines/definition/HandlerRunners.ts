/**
 * Calls the application's handlers of commands, queries and streams. `Compiler` makes these functions once
 * for each version of a state machine, and they become members of its `Machine`, where they are documented.
 *
 * Just before it calls a handler, each of them writes to `lastHandler`, a variable of the whole process.
 * `SlowSteps` reads it afterwards, to name that handler in a warning and to charge the time to its caller.
 */
import { AccessDenied, fromReason, QuotaExceeded, VersionNotActive } from "../../../RaftError.ts"
import type { HandlerMeta } from "../model/ApplyMeta.ts"
import { CommandDefect, lastHandler } from "../model/Handler.ts"
import type { AnswerCodec } from "./AnswerCodec.ts"
import * as Authorization from "./Authorization.ts"
import * as Codecs from "./Codecs.ts"
import { type AnyDefinition, isDatabase, isSchema, type Machine } from "./Machine.ts"
import * as Results from "./Results.ts"

// --- commands -----------------------------------------------------------------------------------------

/**
 * Makes `machine.runHandler`, which authorizes a command, checks the quota, and then calls the handler. If
 * any of these ends in an error for the caller, the result has the state from before the command.
 */
export const makeCommandRunner = (machine: Machine): Machine["runHandler"] => {
  const { definition, name, version } = machine
  const handlers = new Map(
    Object.entries(definition.commands).map(([tag, command]) => [
      tag,
      Results.prepareHandler(tag, command, definition.state)
    ])
  )
  const fail = (state: unknown, tag: string, error: unknown) => ({
    state,
    result: { tag, version, isError: true, value: error }
  })

  // The name appears in the stack trace of a handler that throws.
  const runHandler: Machine["runHandler"] = (state, command, entryMeta) => {
    if (Codecs.isNewer(command)) throw new VersionNotActive({ needed: command.since, current: version })
    const { _tag: tag, "~caller": sender, ...payload } = command

    // A command without a sender counts as the node's own, or belongs to a timer. It needs no permission, and
    // `entryMeta` already has its caller.
    const caller = sender && Authorization.authorize(machine, { state, version }, sender, () => command)
    if (caller instanceof Error) return fail(state, tag, fromReason(caller))
    const meta = caller === undefined || caller === entryMeta.caller ? entryMeta : { ...entryMeta, caller }

    const { apply, checkOutcome } = handlers.get(tag)!
    lastHandler.machine = name
    lastHandler.name = tag
    lastHandler.meta = meta

    const handlerMeta = meta.overQuota === "Refuse" ? decideOverQuota(definition, tag, meta) : meta
    if (handlerMeta instanceof QuotaExceeded) return fail(state, tag, fromReason(handlerMeta))

    try {
      const outcome = checkOutcome(state, apply(state, payload, handlerMeta))
      if (outcome.error !== undefined)
        return { state, result: { tag, version, isError: true, value: outcome.error } }
      return { state: outcome.state, result: { tag, version, isError: false, value: outcome.success } }
    } catch (cause) {
      return fail(state, tag, fromReason(toRefusalOrThrow(cause, meta)))
    }
  }
  return runHandler
}

/**
 * A handler may refuse its command by throwing a denial, and a database throws when it would outgrow its
 * quota. Returns such an exception, for the caller to get as an error, and throws any other.
 */
const toRefusalOrThrow = (cause: unknown, meta: HandlerMeta): AccessDenied | QuotaExceeded => {
  // Nobody would repeat a timer's command after a denial. As a defect, the denial makes the schedule keep the
  // timer as failed, instead of dropping it.
  if (cause instanceof AccessDenied && meta.caller?.kind === "timer") throw new CommandDefect(cause)
  if (cause instanceof AccessDenied || cause instanceof QuotaExceeded) return cause
  throw cause
}

/**
 * Decides about a command while its machine is over its quota. Returns the `meta` for the handler, or the
 * refusal.
 *
 * A command with `freesSpace` may always run, and an in-memory machine refuses all others. A database can
 * tell whether a command has made it grow, so there the handler runs with `overQuota: "Refuse"`, and the
 * database refuses the command only in that case.
 */
const decideOverQuota = (
  definition: AnyDefinition,
  tag: string,
  meta: HandlerMeta
): HandlerMeta | QuotaExceeded => {
  if (definition.commands[tag]!.freesSpace === true) return { ...meta, overQuota: "Allow" }
  return hasMemoryQuota(definition) ? new QuotaExceeded({ resource: "memory" }) : meta
}

/** See `Machine.hasMemoryQuota`. */
export const hasMemoryQuota = (definition: AnyDefinition): boolean =>
  isSchema(definition.state) || (!isDatabase(definition) && definition.state.hasOwnQuota !== true)

// --- queries and streams ------------------------------------------------------------------------------

export const makeQueryRunner =
  (name: string, { queries = {} }: AnyDefinition): Machine["runQuery"] =>
  (state, { _tag: tag, ...payload }, meta) => {
    lastHandler.machine = name
    lastHandler.name = tag
    lastHandler.meta = meta
    return queries[tag]!.read(state, payload, meta)
  }

export const makeStreamOpener =
  (
    name: string,
    { streams = {} }: AnyDefinition,
    answerCodecs: ReadonlyMap<string, AnswerCodec>
  ): Machine["openStream"] =>
  (state, { _tag: tag, ...payload }, askedTag, onReady, meta) => {
    const cursor = streams[tag]!.open(state, payload, onReady, meta)
    const { encode } = answerCodecs.get(askedTag)!
    return {
      next: () => {
        lastHandler.machine = name
        lastHandler.name = tag
        lastHandler.meta = meta
        const item = cursor.next()
        return item === undefined ? undefined : encode(item)
      },
      close: () => cursor.close()
    }
  }
