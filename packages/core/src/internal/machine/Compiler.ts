/**
 * Makes the implementation of a state machine from its definition: its codecs and running copies.
 *
 * A reply begins with a byte that says whether the success or the error of the command follows. Only the caller knows the
 * command and therefore the schema, so a reply stays encoded until it reaches the method.
 *
 * Each version has its own implementation, which contains those of the earlier ones. While the group runs an earlier
 * version, that one gets the bytes, so the node does exactly what the earlier binary does.
 *
 * Other nodes may run a binary from which earlier versions were deleted. So whatever is replicated, such as the effect of an
 * entry, its reply and the bytes of a scheduled item, depends on the active version alone. The earlier variants of a command
 * only decide what enters the log.
 */
import * as Bytes from "effect/Bytes"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaIssue from "effect/SchemaIssue"
import { fromReason, QuotaExceeded, VersionNotActive } from "../../RaftError.ts"
import type { ApplyMeta } from "../model/ApplyMeta.ts"
import * as MachineId from "../model/MachineId.ts"
import * as SchemaSignature from "../state/SchemaSignature.ts"
import * as Variants from "./Variants.ts"
import {
  CommandDefect,
  type CommandResult,
  isShortage,
  lastHandler,
  type Machine,
  type Tagged
} from "../model/Machine.ts"
import type * as Signature from "../model/Signature.ts"
import * as Authorization from "./Authorization.ts"
import * as Codecs from "./Codecs.ts"
import {
  type AnyDefinition,
  type AnySchemas,
  type Implementation,
  stateQuery,
  type Variant,
  type WrittenDefinition
} from "./Implementation.ts"
import { checkDefinition, formatIssue } from "./DefinitionCheck.ts"
import type { StateAt } from "../model/AppliedState.ts"
import * as Inheritance from "./Inheritance.ts"
import * as Instance from "./Instance.ts"
import * as RemoteState from "../live/RemoteState.ts"
import * as RemoteStreams from "../live/RemoteStreams.ts"
import * as Results from "./Results.ts"
import * as StateCodec from "../state/StateCodec.ts"

export const compile = (name: string, written: WrittenDefinition): Implementation => {
  const unchecked = Inheritance.resolve(name, written)
  checkDefinition(name, unchecked)
  const definition = Results.checked(name, unchecked)
  const { commands, jobs = {}, migrate, queries = {}, streams = {} } = definition
  const previous = definition.previous?.internals.implementation
  const version = previous === undefined ? (definition.version ?? 0) : previous.version + 1
  const firstVersion = previous?.machine.firstVersion ?? version
  const variants = {
    command: Variants.next(previous?.variants.command, version, commands),
    job: Variants.next(previous?.variants.job, version, jobs),
    query: Variants.next(previous?.variants.query, version, { ...queries, [stateQuery]: {} }),
    stream: Variants.next(previous?.variants.stream, version, streams)
  }
  const versions = { first: firstVersion, last: version }
  const codecs = {
    command: Codecs.ofMethods(name, "command", versions, variants.command),
    job: Codecs.ofMethods(name, "job", versions, variants.job),
    query: Codecs.ofMethods(name, "query", versions, variants.query),
    stream: Codecs.ofMethods(name, "stream", versions, variants.stream)
  }
  const makeAlone = (kind: "command" | "job", methods: Readonly<Record<string, AnySchemas>>) =>
    previous === undefined
      ? codecs[kind]
      : Codecs.ofMethods(
          name,
          kind,
          { first: version, last: version },
          Variants.next(undefined, version, methods)
        )
  /** The codecs of a binary that begins with this version. */
  const alone = { command: makeAlone("command", commands), job: makeAlone("job", jobs) }
  const replies = new Map(Array.from(variants.command, ([tag, { schemas }]) => [tag, Codecs.ofExit(schemas)]))
  const answers = new Map(
    [...variants.query, ...variants.stream].map(([tag, { schemas }]) => [tag, Codecs.ofAnswer(schemas)])
  )

  const validators = new Map(
    Object.entries<AnySchemas>({ ...commands, ...jobs }).map(([tag, schemas]) => {
      // Compiled at first use, because most commands are never scheduled.
      const schema = Schema.suspend(() => Schema.toType(Codecs.payloadOf(schemas)))
      const checkLimits = Codecs.makeLimitCheck(schemas)
      const validate = (payload: unknown) => {
        checkLimits?.(payload)
        return Schema.decodeUnknownResult(schema)(payload)
      }
      return [tag, validate]
    })
  )

  const at: Implementation["at"] = (asked) => {
    if (asked > version)
      throw new Error(
        `the group runs version ${asked} of ${name}, but this client supports only versions up to ${version}; upgrade it`
      )
    if (asked < firstVersion)
      throw new Error(
        `version ${asked} of ${name} is needed, but this binary begins with version ${firstVersion}`
      )
    return asked === version ? implementation : previous!.at(asked)
  }

  /** Many reads see the same state. */
  const migrated = new WeakMap<StateAt<unknown>, unknown>()
  const stateOf: Implementation["stateOf"] = (given) => {
    if (at(given.version) === implementation || onDiskOf(definition)) return given.state
    if (!migrated.has(given)) migrated.set(given, migrate!(previous!.stateOf(given)))
    return migrated.get(given)
  }

  const notAccepted = (kind: keyof typeof codecs, { name: tag, until }: Variant, cause?: unknown) =>
    new CommandDefect(
      new Error(
        `version ${version} of ${name} does not accept the ${kind} ${tag} of version ${until}; upgrade the client`,
        { cause }
      )
    )

  /** What an earlier client has sent, as a method of this version. Throws if its Schema does not accept the payload. */
  const current = (kind: keyof typeof codecs, method: Tagged): Tagged => {
    if (Codecs.isNewer(method)) throw new VersionNotActive({ needed: method.since, current: version })
    const variant = variants[kind].get(method._tag)!
    if (variant.until === version) return method
    try {
      return codecs[kind].decode(codecs[kind].encode({ ...method, _tag: variant.name }))
    } catch (cause) {
      throw notAccepted(kind, variant, cause)
    }
  }

  /** Throws unless this version alone reads from `bytes` what their sender has meant, which is `method`. */
  const checkPayload = (kind: keyof typeof alone, method: Tagged, bytes: Uint8Array): void => {
    const meant = current(kind, method)
    if (meant === method) return
    const { decode, encode } = alone[kind]
    const read = Result.getOrUndefined(Result.try(() => encode(decode(bytes))))
    if (read === undefined || !Bytes.Equivalence(read, encode(meant)))
      throw notAccepted(kind, variants[kind].get(method._tag)!)
  }

  /** An unchanged command may still have another filter or transformation, because signatures do not show those. */
  const decodeAt = (active: number, bytes: Uint8Array): Tagged => {
    if (active < version) {
      const { machine } = at(active)
      return machine.decodeAt?.(active, bytes) ?? machine.command.decode(bytes)
    }
    try {
      return alone.command.decode(bytes)
    } catch (cause) {
      // A node may have accepted it just before the switch.
      throw isShortage(cause) ? cause : new CommandDefect(cause)
    }
  }

  /** A command that is admitted just before a switch may still follow it in the log. Then `apply` fails it. */
  const checkAt = (active: number, command: Tagged, bytes: Uint8Array): boolean => {
    const variant = variants.command.get(command._tag)!
    const isCurrent = variant.until === version
    if (active < version) {
      const { machine } = at(active)
      const decoded = machine.command.decode(bytes)
      // A client without the earlier versions names its first one, also in a command that they had.
      if (Codecs.isNewer(decoded)) throw new VersionNotActive({ needed: decoded.since, current: active })
      machine.checkAt?.(active, decoded, bytes)
    } else if (!isCurrent) {
      checkPayload("command", command, bytes)
      if (!Variants.hasCompatibleSuccess(variant.schemas, commands[variant.name]!))
        throw notAccepted("command", variant)
    }
    return isCurrent
  }

  const apply: Implementation["apply"] = (state, command, meta) => {
    if (meta.machineVersion < version) return at(meta.machineVersion).apply(state, command, meta)
    const tag = command._tag
    const method = current("command", command)
    const { _tag: handler, "~caller": _, ...payload } = method
    const caller = command["~caller"]
    const denial =
      caller && Authorization.checkAccess(implementation, { state, version }, caller, () => method)
    if (denial !== undefined)
      return { state, result: { tag, version, isError: true, value: fromReason(denial) } }
    lastHandler.machine = name
    lastHandler.name = handler
    try {
      const given = meta.overQuota === "Refuse" ? admitOverQuota(definition, handler, meta) : meta
      const outcome = commands[handler]!.apply(state, payload, given)
      return outcome.error === undefined
        ? { state: outcome.state, result: { tag, version, isError: false, value: outcome.success } }
        : { state, result: { tag, version, isError: true, value: outcome.error } }
    } catch (cause) {
      if (!(cause instanceof QuotaExceeded)) throw cause
      return { state, result: { tag, version, isError: true, value: fromReason(cause) } }
    }
  }

  const encodeReply = (result: CommandResult): Uint8Array =>
    result.version === version
      ? replies.get(result.tag)!.encode(result)
      : at(result.version).machine.encodeReply(result)

  const answer: Implementation["answer"] = (given, asked) => {
    const active = at(given.version)
    const since = variants.query.get(asked._tag)?.since ?? Infinity
    // Only a query that the active version lacks needs the migration, which may be expensive.
    if (active !== implementation && since <= active.version)
      return active.answer(given, active.machine.query.decode(codecs.query.encode(asked)))
    if (active !== implementation && onDiskOf(definition))
      throw new VersionNotActive({ needed: version, current: active.version })
    const { _tag: handler, ...payload } = current("query", asked)
    const state = stateOf(given)
    lastHandler.machine = name
    lastHandler.name = handler
    return answers.get(asked._tag)!.encode(queries[handler]!.read(state, payload))
  }

  const openStream: Implementation["openStream"] = (given, bytes, onReady) => {
    if (given.version < version) return at(given.version).openStream(given, bytes, onReady)
    const asked = codecs.stream.decode(bytes)
    const { _tag: handler, ...payload } = current("stream", asked)
    const cursor = streams[handler]!.open(given.state, payload, onReady)
    const { encode } = answers.get(asked._tag)!
    return {
      next: () => {
        lastHandler.machine = name
        lastHandler.name = handler
        const item = cursor.next()
        return item === undefined ? undefined : encode(item)
      },
      close: () => cursor.close()
    }
  }

  /** Unlike a method, it adds no constructor defaults, because those may differ between nodes. */
  const encodeItem: Machine["encodeItem"] = (active, tag, payload) => {
    if (active < version) return at(active).machine.encodeItem(active, tag, payload)
    const validate = validators.get(tag)
    if (validate === undefined)
      throw new Error(
        `${name} has no such command or job; expected one of: ${[...validators.keys()].join(", ")}`
      )
    const valid = validate(payload)
    if (Result.isFailure(valid)) throw new Error(formatIssue(valid.failure.issue))
    const isJob = Object.hasOwn(jobs, tag)
    const codec = isJob ? alone.job : alone.command
    const bytes = codec.encode({ ...valid.success, _tag: tag })
    // Every node would stop at a command that it cannot decode.
    codec.decode(bytes)
    return { isJob, bytes }
  }

  const checkItem: Machine["checkItem"] = (active, isJob, bytes) => {
    if (active < version) return at(active).machine.checkItem(active, isJob, bytes)
    const kind = isJob ? "job" : "command"
    checkPayload(kind, codecs[kind].decode(bytes), bytes)
  }

  let signatures: ReadonlyArray<Signature.Signature | null> | undefined
  const implementation: Implementation = {
    definition,
    unchecked,
    version,
    isImmutable: Instance.isSchema(definition.state) && previous?.isImmutable !== false,
    variants,
    at,
    stateOf,
    apply,
    answer,
    openStream,
    decodeStream: codecs.stream.decode,
    streamRequest: (asked) =>
      RemoteStreams.request.encode({ _tag: "Stream", payload: codecs.stream.encode(asked) }),
    decodeReply: (tag, bytes) => replies.get(tag)!.decode(bytes),
    payloadMaker: (tag) => {
      const schemas = { ...commands, ...queries, ...streams }[tag]!
      const schema = Codecs.payloadOf(schemas)
      // A Struct without fields keeps every key, and `_tag` or `~caller` would replace the method or its caller.
      if (Object.keys(schema.fields).length === 0) return () => ({})
      const checkLimits = Codecs.makeLimitCheck(schemas)
      return (payload = {}) => {
        // The node checks again, but encoding such a value is as costly as decoding it.
        checkLimits?.(payload)
        try {
          return schema.make(payload as never)
        } catch (thrown) {
          // Effect's own message names neither the field nor what it expected.
          const issue = (thrown as Error).cause
          throw SchemaIssue.isIssue(issue) ? new Error(`${tag}: ${formatIssue(issue)}`) : thrown
        }
      }
    },
    decodeAnswer: (tag, bytes) => answers.get(tag)!.decode(bytes),
    stateCodec: (of) => {
      const { state } = at(of).definition
      if (!Instance.isSchema(state))
        throw new Error("the state has no Schema, so it cannot be sent to a client")
      return StateCodec.make(state)
    },
    machine: {
      name,
      id: MachineId.fromName(name),
      version,
      firstVersion,
      signatures: () =>
        (signatures ??= [
          ...(previous?.machine.signatures() ?? Array.from({ length: version }, () => null)),
          toSignature(definition, version)
        ]),
      command: codecs.command,
      ...(version > 0 && { checkAt, decodeAt }),
      sinceVersion: (command) =>
        Codecs.isNewer(command) ? command.since : (variants.command.get(command._tag)?.since ?? 0),
      query: codecs.query,
      encodeReply,
      encodeItem,
      checkItem,
      decodeJob: (bytes) => current("job", codecs.job.decode(bytes)),
      nameItem: (isJob, bytes) => Codecs.nameIn(variants[isJob ? "job" : "command"], bytes),
      validate: Instance.isSchema(definition.state) ? undefined : definition.state.validate,
      guard: Authorization.makeGuard(definition, () => implementation),
      hasAuthorize: definition.authorize !== undefined,
      ask: (applied, bytes, caller) => {
        const asked = codecs.query.decode(bytes)
        const denial =
          caller && Authorization.checkAccess(implementation, applied.current, caller, () => asked)
        if (denial !== undefined) throw denial
        return asked._tag === stateQuery
          ? RemoteState.firstItem(applied, implementation.stateCodec)
          : answer(applied.current, asked)
      },
      onDisk: onDiskOf(definition),
      migrations: onDiskOf(definition)?.migrations,
      usedBytes: onDiskOf(definition)?.usedBytes,
      hasMemoryQuota: hasMemoryQuota(definition),
      scrub: onDiskOf(definition)?.scrub,
      make: () => Instance.make(implementation)
    }
  }
  return implementation
}

const onDiskOf = ({ state }: AnyDefinition) => (Instance.isSchema(state) ? undefined : state.onDisk)

const hasMemoryQuota = ({ state }: AnyDefinition): boolean =>
  Instance.isSchema(state) || (state.onDisk === undefined && state.hasOwnQuota !== true)

/** Returns the `meta` for a command while the alarm is raised, or throws. Only a state on disk can tell whether it has grown. */
const admitOverQuota = (definition: AnyDefinition, command: string, meta: ApplyMeta): ApplyMeta => {
  if (definition.commands[command]!.freesSpace === true) return { ...meta, overQuota: "Allow" }
  if (hasMemoryQuota(definition)) throw new QuotaExceeded({ resource: "memory" })
  return meta
}

/** Queries and streams are not replicated, so they may change within a version. */
const toSignature = (
  { commands, jobs = {}, previous, state }: AnyDefinition,
  version: number
): Signature.Signature =>
  [
    ...Object.entries(commands).map(([tag, schemas]) =>
      Variants.toCommandSignature(`commands.${tag}`, schemas)
    ),
    ...Object.entries(jobs).map(([tag, schemas]) => Variants.toSignature(`jobs.${tag}`, schemas))
  ].reduce(
    (signature, method) => Object.assign(signature, method),
    Instance.isSchema(state)
      ? SchemaSignature.of({ state })
      : {
          [state.onDisk === undefined || version === 0 ? "state" : previous ? "migration" : "initial"]:
            state.signature ?? "Structure"
        }
  )
