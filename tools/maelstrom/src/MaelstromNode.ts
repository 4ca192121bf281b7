/**
 * A node of a Maelstrom test. It reads messages from standard input, passes them to the store or to the transport between nodes,
 * and writes messages to standard output. It ends with standard input.
 *
 * The first message is `init`, with the names of all nodes; earlier requests are refused. Requests of clients run concurrently,
 * at most {@link maxRequests} at a time.
 */
import type { Consistency } from "@effect-raft/core/StateMachine"
import type * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import type * as PlatformError from "effect/PlatformError"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as CliError from "effect/cli/CliError"
import * as Member from "./Member.ts"
import * as Message from "./Message.ts"

export interface NodeOptions {
  /** Each node uses a directory in it; in memory if it is missing. */
  readonly directory: string | undefined
  readonly consistency: Consistency
  readonly electionTimeoutMillis: number
  readonly heartbeatIntervalMillis: number
  readonly requestTimeoutMillis: number
}

/** Why the node has stopped. It is printed without a stack trace. */
export class NodeFailed extends Schema.TaggedError<NodeFailed>()("NodeFailed", { message: Schema.String }) {
  override get [CliError.userMessage]() {
    return this.message
  }
}

const fail = (message: string) => new NodeFailed({ message })

/** The longest line that is read. With the limits in `RaftConfig`, a Raft message takes at most 2 MiB. */
export const maxLineLength = 8 * 1024 * 1024

/** Concurrent requests of clients. More are refused. */
const maxRequests = 4096

/** The time limit for open requests after standard input has ended. */
const lastRequestsMillis = 2_000

/** Runs the node until standard input ends, or until it fails. */
export const run = Effect.fnUntraced(function* (options: NodeOptions) {
  const stdio = yield* Stdio.Stdio
  const outgoing = yield* make
  const requests = yield* FiberSet.make<void>()
  const stopped = yield* Deferred.make<never, NodeFailed>()
  let member: Member.Member | undefined

  // ------------------------------------------------------------------------------------------------
  // Answers
  // ------------------------------------------------------------------------------------------------

  /** Answers a message, or logs a warning if that is not possible. */
  const reply = (message: Message.Envelope, answer: Message.Reply): Effect.Effect<void> => {
    const inReplyTo = Message.messageId(message.body)
    if (inReplyTo === undefined) {
      return answer.type === "error" ? complain(answer.text, message) : Effect.void
    }
    const body = { ...answer, in_reply_to: inReplyTo }
    return outgoing.send({ src: member?.nodeId ?? message.dest, dest: message.src, body })
      ? Effect.void
      : complain("standard output is not read, so the answer is dropped", message)
  }

  const refuse = (message: Message.Envelope, code: number, text: string) =>
    reply(message, Message.error(code, text))

  // ------------------------------------------------------------------------------------------------
  // Messages
  // ------------------------------------------------------------------------------------------------

  const initialise = Effect.fnUntraced(function* (message: Message.Envelope) {
    const init = decodeInit(message.body)
    if (Result.isFailure(init)) {
      return yield* refuse(message, Message.malformedRequest, init.failure.message)
    }
    if (member !== undefined && !Member.isCalled(member, init.success)) {
      return yield* refuse(message, Message.abort, `this node is ${member.nodeId} already`)
    }
    if (member === undefined) {
      const started = yield* Member.make({ ...options, init: init.success, send: outgoing.send }).pipe(
        Effect.tapError((error) => refuse(message, Message.abort, error.message)),
        Effect.mapError((error) => fail(error.message))
      )
      member = started
      yield* Effect.forkScoped(
        Effect.catch(started.failure, (error) => Deferred.fail(stopped, fail(error.message)))
      )
    }
    yield* reply(message, { type: "init_ok" })
  })

  const take = (message: Message.Envelope) => {
    const type = message.body["type"]
    if (type === "init") return initialise(message)
    if (member === undefined) {
      return refuse(message, Message.temporarilyUnavailable, "the node has not received init")
    }
    if (message.dest !== member.nodeId) return complain(`this node is ${member.nodeId}`, message)
    if (type === Message.peerType) {
      const problem = member.receive(message.src, message.body)
      return problem === undefined ? Effect.void : complain(problem, message)
    }
    return typeof type === "string" && requestTypes.has(type)
      ? takeRequest(member, message)
      : refuse(message, Message.notSupported, `unknown message type ${JSON.stringify(type)}`)
  }

  const takeRequest = Effect.fnUntraced(function* ({ store }: Member.Member, message: Message.Envelope) {
    const request = decodeRequest(message.body)
    if (Result.isFailure(request)) {
      return yield* refuse(message, Message.malformedRequest, request.failure.message)
    }
    if (Message.messageId(message.body) === undefined) {
      return yield* complain("a request without msg_id cannot be answered", message)
    }
    if ((yield* FiberSet.size(requests)) >= maxRequests) {
      const text = `${maxRequests} requests are waiting; try again later`
      return yield* refuse(message, Message.temporarilyUnavailable, text)
    }
    const answered = Effect.flatMap(store.answer(request.success), (answer) => reply(message, answer))
    yield* FiberSet.run(requests, answered)
  })

  const takeLine = (line: Line) => {
    if (line === undefined)
      return Effect.logWarning(`A line of more than ${maxLineLength} characters is dropped`)
    if (line.trim() === "") return Effect.void
    const message = decodeLine(line)
    return Result.isSuccess(message)
      ? take(message.success)
      : Effect.logWarning(`Not a message: ${message.failure.message}: ${excerpt(line)}`)
  }

  // ------------------------------------------------------------------------------------------------
  // From the first line to the last
  // ------------------------------------------------------------------------------------------------

  yield* stdio.stdin.pipe(
    Stream.decodeText,
    split(maxLineLength),
    Stream.runForEach(takeLine),
    Effect.raceFirst(Deferred.await(stopped)),
    Effect.raceFirst(outgoing.failure),
    Effect.catchTag("PlatformError", (error) => Effect.fail(fail(error.message)))
  )
  yield* Effect.timeoutOption(FiberSet.awaitEmpty(requests), lastRequestsMillis)
}, Effect.scoped)

const decodeLine = Schema.decodeResult(Schema.fromJsonString(Message.Envelope))
const decodeInit = Schema.decodeUnknownResult(Message.Init)
const decodeRequest = Schema.decodeUnknownResult(Message.Request)
const requestTypes: ReadonlySet<string> = new Set(["read", "write", "cas"])

const complain = (problem: string, message: Message.Envelope): Effect.Effect<void> =>
  Effect.logWarning(`From ${message.src}: ${problem}: ${excerpt(String(message.body["type"]))}`)

const excerptLength = 200

const excerpt = (text: string): string =>
  text.length > excerptLength ? `${text.slice(0, excerptLength)}…` : text

/** A line of input; `undefined` for one that was too long, which is not kept in memory. */
export type Line = string | undefined

interface Unfinished {
  readonly text: string
  readonly isTooLong: boolean
}

const nothing: Unfinished = { text: "", isTooLong: false }

/** Splits at line feeds. A last line without one counts too; `maxLength` is in UTF-16 code units. */
const split =
  (maxLength: number) =>
  <E, R>(text: Stream.Stream<string, E, R>): Stream.Stream<Line, E, R> =>
    Stream.mapAccum(
      text,
      () => nothing,
      (before, chunk) => {
        const lines: Array<Line> = []
        let unfinished = before
        let from = 0
        for (let end = chunk.indexOf("\n"); end !== -1; end = chunk.indexOf("\n", from)) {
          lines.push(finish(append(unfinished, chunk.slice(from, end), maxLength)))
          unfinished = nothing
          from = end + 1
        }
        return [append(unfinished, chunk.slice(from), maxLength), lines] as const
      },
      { onHalt: (unfinished) => (unfinished === nothing ? [] : [finish(unfinished)]) }
    )

const append = (unfinished: Unfinished, more: string, maxLength: number): Unfinished => {
  if (more === "" || unfinished.isTooLong) return unfinished
  return unfinished.text.length + more.length > maxLength
    ? { text: "", isTooLong: true }
    : { text: unfinished.text + more, isTooLong: false }
}

const finish = ({ text, isTooLong }: Unfinished): Line => (isTooLong ? undefined : text)

/**
 * The length of all messages that wait to be written, in UTF-16 code units. At the limit, messages are dropped, as on a network:
 * Raft repeats its own, and for a client the outcome is unknown.
 */
const maxWaiting = 32 * 1024 * 1024

/** The time limit for the last messages when the Scope closes. */
const drainMillis = 1_000

export interface Outgoing {
  /** Queues a message; `false` if it was dropped. */
  readonly send: (message: Message.Envelope) => boolean
  /** Fails when standard output does. */
  readonly failure: Effect.Effect<void, PlatformError.PlatformError>
}

/** Writes messages to standard output. When the Scope closes, it writes the remaining ones. */
const make = Effect.gen(function* () {
  const stdio = yield* Stdio.Stdio
  const lines = yield* Queue.unbounded<string, Cause.Done>() // bounded by the length counted here
  let waiting = 0

  const writing = Stream.fromQueue(lines).pipe(
    Stream.mapArray((batch): [string] => {
      const text = batch.join("")
      waiting -= text.length
      return [text]
    }),
    Stream.run(stdio.stdout()),
    Effect.annotateLogs({ fiber: "standard output" })
  )

  const writer = yield* Effect.acquireRelease(Effect.forkDetach(writing), (fiber) =>
    Queue.end(lines).pipe(
      Effect.andThen(Effect.timeoutOption(Fiber.await(fiber), drainMillis)),
      Effect.andThen(Fiber.interrupt(fiber))
    )
  )

  return {
    send: (message) => {
      const line = `${JSON.stringify(message)}\n`
      if (waiting > 0 && waiting + line.length > maxWaiting) return false
      waiting += line.length
      return Queue.offerUnsafe(lines, line)
    },
    failure: Fiber.join(writer)
  } satisfies Outgoing
})
