/**
 * What a hostile visitor can send to an application's web port, for `requests-web.hunt.ts`. An HTTP client
 * would refuse to send most of it, so this file writes the bytes itself, and sends them over plain sockets.
 *
 * An _exchange_ is everything that the client sends on one connection: an HTTP request, or an upgrade to a
 * WebSocket that is followed by frames. On a WebSocket, a page calls commands, adds live queries, and opens
 * the _stream of states_, which carries the results of these queries (`packages/web/src/internal/Rpcs.ts`).
 *
 * _Odd_ values are unusual ones, which may be valid or invalid.
 */
import type { Contract } from "@effect-raft/core/Contract"
import { payloadOf } from "@effect-raft/web/internal/Endpoints"
import * as Rpcs from "@effect-raft/web/internal/Rpcs"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import type { Scope } from "effect/Scope"
import { createConnection } from "node:net"
import * as PageSocket from "../../support/PageSocket.ts"
import { depthInUrl, toJson } from "./Routes.ts"
import type { Values } from "./Values.ts"

export interface Exchange {
  readonly bytes: Uint8Array
  /** If this is set, the client does not wait for an answer, but ends the connection with this method. */
  readonly abort?: "end" | "resetAndDestroy"
}

/** The part of an application that is fuzzed. */
interface Target {
  /** The contract is served at `/<id>`. Its first command is used wherever any command will do. */
  readonly id: string
  readonly contract: Contract
  /** The cookie of a user who is logged in. */
  readonly cookie: string
  /** Further routes of the application, such as "PUT /session". */
  readonly routes: ReadonlyArray<string>
}

/** A call of a command or query of the contract. Its input may be invalid. */
interface Call {
  readonly tag: string
  readonly input: unknown
  readonly isCommand: boolean
}

/**
 * Returns the exchanges for a target. There are at most `count` of each kind that waits for an answer, and
 * `count / 2` of each kind that is aborted.
 */
export const derive = (values: Values, count: number, target: Target): ReadonlyArray<Exchange> => {
  const calls = deriveCalls(values, target.contract)
  // `values.derive` returns a valid input first.
  const validCommand = calls[0]!
  const callRequests = calls.map((call) => toCallRequest(values, target, call))
  const sockets = deriveSockets(values, target, calls)
  const http = makeHttpRequests(target, validCommand)

  // These are incomplete or break a protocol, so the server may never answer them.
  const repeat = (make: () => Uint8Array) => Array.from({ length: count / 2 }, make)
  const damagedRequests = repeat(() => values.pick(values.damage(values.pick(callRequests))))
  // The first of the damaged copies is the one that is cut off.
  const cutOffUploads = repeat(() => values.damage(values.pick(http.uploads))[0]!)
  const damagedFrames = repeat(() => toSocket(target, values.pick(values.damage(sockets.pickFrame()))))
  const framesInAnyOrder = repeat(() => toSocket(target, ...Array.from({ length: 6 }, sockets.pickFrame)))
  const wrongOpcodes = repeat(() =>
    toSocket(target, toFrame(values.pick(sockets.messages), values.pick(oddFirstBytes)))
  )
  const pipelinedUpgrades = repeat(() =>
    Buffer.concat([values.pick(http.keepAliveRequests), values.pick(http.upgrades)])
  )

  const answered = [callRequests, ...sockets.kinds, http.oddPaths, http.oddHeaders, http.upgrades].flatMap(
    (ofOneKind) => values.sample(ofOneKind, count)
  )
  const aborted = [
    ...damagedRequests,
    ...cutOffUploads,
    ...damagedFrames,
    ...framesInAnyOrder,
    ...wrongOpcodes,
    ...pipelinedUpgrades
  ]
  return [
    ...answered.map((bytes) => ({ bytes })),
    ...aborted.map((bytes) => ({ bytes, abort: values.pick(["end", "resetAndDestroy"] as const) }))
  ]
}

/**
 * Sends an exchange on a new connection, and returns what the server has sent, or "no answer" after 15
 * seconds. It reads until the connection closes. A WebSocket or an event stream stays open, so there it reads
 * only up to the first answer.
 */
export const send = Effect.fnUntraced(function* (
  port: number,
  { abort, bytes }: Exchange
): Effect.fn.Return<string, never, Scope> {
  const socket = createConnection({ host: "127.0.0.1", port })
  yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
  let received = ""
  const writeAndAwaitAnswer = Effect.callback<void>((resume) => {
    socket.on("error", ({ message }) => {
      received += message
    })
    socket.on("close", () => resume(Effect.void))
    socket.on("data", (chunk) => {
      received += chunk.toString()
      const hasRpcAnswerOrEvent = /"requestId"|\ndata: /.test(received)
      if (hasRpcAnswerOrEvent) resume(Effect.void)
    })
    socket.write(bytes)
  })
  // An abort should come only after the server has read the bytes. It has read them by the time it has
  // answered a later request on another connection.
  const awaitTimeToAbort = abort
    ? send(port, { bytes: Buffer.from("GET /none HTTP/1.0\r\n\r\n") })
    : Effect.never
  const hasEnded = yield* Effect.isSuccess(
    Effect.timeout(Effect.race(writeAndAwaitAnswer, awaitTimeToAbort), "15 seconds")
  )
  if (abort && socket.readyState === "open") socket[abort]()
  return hasEnded ? received : "no answer"
}, Effect.scoped)

/** Calls of each method of the contract with valid and invalid inputs. The commands come first. */
const deriveCalls = (values: Values, { commands = {}, queries = {} }: Contract): ReadonlyArray<Call> =>
  Object.entries({ ...commands, ...queries }).flatMap(([tag, method]) =>
    values.derive(payloadOf(method)).map((input) => ({ tag, input, isCommand: tag in commands }))
  )

// --- odd values -------------------------------------------------------------------------------------------

const oddCharacters = [
  "\ud83d", // a lone high surrogate
  "\udc00", // a lone low surrogate
  "\0",
  "\ufeff", // the byte order mark, which a decoder may drop
  "\ufffd", // the replacement for invalid UTF-8
  "\uffff", // a noncharacter
  "\u202e", // reverses the direction of the text
  "\u2028", // the line separator
  "e\u0301", // changes when it is normalized
  "İ", // grows in lower case
  "😀" // has a length of 2
]

/**
 * Texts for payloads and idempotency keys. The name of a seat in the shop may have a length of 40, which the
 * repetitions reach or exceed. The last text would clear a terminal and forge a line, if it were logged.
 */
export const oddTexts = [
  ...oddCharacters.flatMap((text) => [text, `${text}a`, text.repeat(20), text.repeat(40)]),
  "\n\u001b[2Jforged"
]

/** Texts for paths and headers. Each character is sent as one byte. */
const oddBytes = [
  // Percent-encodings that are incomplete, are not UTF-8, or stand for special characters.
  ...["%", "%00", "%ff", "%c0%af", "%ed%a0%bd", "%ef%bb%bf"],
  // Attempts to leave a directory.
  ...["..", "%2e%2e/", "//", "\\"],
  // Characters with a meaning in a URL, a cookie or a route's pattern.
  ...["[", ":", ";", "=", '"', "?", "#", "*"],
  "__proto__",
  "\xff\xfe",
  "\0",
  "",
  "a".repeat(300),
  "a/".repeat(4000)
]

/** The headers that are sent with each of the `oddBytes` as their value. */
const headerNames = [
  "host",
  "origin",
  "cookie",
  "idempotency-key",
  "content-type",
  "content-encoding",
  "transfer-encoding",
  "accept-encoding",
  "expect",
  "range",
  "if-none-match",
  "upgrade",
  "traceparent",
  "b3",
  "x-forwarded-proto",
  "sec-websocket-key",
  "sec-websocket-protocol",
  "sec-websocket-extensions",
  "__proto__"
]

// --- HTTP -------------------------------------------------------------------------------------------------

const upgradeHeaders = {
  connection: "upgrade",
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": "AAAAAAAAAAAAAAAAAAAAAA=="
}

/** The bytes of a request for a route such as "GET /shop". `extraHeaders` can replace the usual ones. */
const toRequest = ({ cookie }: Target, route: string, extraHeaders: object = {}, body = "") => {
  const headers = {
    host: "127.0.0.1",
    connection: "close",
    cookie,
    "content-type": "application/json",
    "content-length": Buffer.byteLength(body),
    ...extraHeaders
  }
  const headerLines = Object.entries(headers).map(([name, value]) => `${name}: ${value}`)
  const head = [`${route} HTTP/1.1`, ...headerLines, "\r\n"].join("\r\n")
  return Buffer.concat([Buffer.from(head, "latin1"), Buffer.from(body)])
}

/** A call over HTTP. A command is a POST. A query is a GET, either of one answer or of its changes. */
const toCallRequest = (values: Values, target: Target, { input, isCommand, tag }: Call) => {
  if (isCommand) return toRequest(target, `POST /${target.id}/${tag}`, {}, toJson(input))
  const fields = Object.entries(Predicate.isObject(input) ? input : {})
  // In a URL, a string has no quotes.
  const toText = (value: unknown) => toJson(value, depthInUrl).replace(/^"(.*)"$/, "$1")
  const query = fields.map(([name, value]) => `${name}=${encodeURIComponent(toText(value))}`).join("&")
  return toRequest(target, `GET /${target.id}/${tag}${values.pick(["", "/changes"])}?${query}`)
}

/** Requests that vary the path or the headers, and not the input of a call. */
const makeHttpRequests = (target: Target, validCommand: Call) => {
  const socketRoute = `GET /${target.id}`
  const commandRoute = `POST /${target.id}/${validCommand.tag}`
  const queryRoutes = Object.keys(target.contract.queries ?? {}).map((tag) => `GET /${target.id}/${tag}`)
  const routes = [...target.routes, socketRoute, commandRoute, ...queryRoutes]

  /**
   * A request with what its route needs: an upgrade and a first call for the socket, or a body for a POST.
   */
  const toCompleteRequest = (route: string, headers: object = {}) => {
    if (route !== socketRoute)
      return toRequest(target, route, headers, route.startsWith("POST") ? toJson(validCommand.input) : "")
    const upgrade = toRequest(target, route, { ...upgradeHeaders, ...headers })
    return Buffer.concat([upgrade, toFrame(toCallMessage(validCommand, "0"))])
  }

  const oddPaths = oddBytes.flatMap((odd) =>
    [
      `GET ${odd}`,
      `GET http://${odd}/`,
      ...routes.flatMap((route) => [`${route}/${odd}`, `${route}?${odd}=${odd}`])
    ].map((route) => toCompleteRequest(route))
  )
  const oddHeaders = headerNames.flatMap((name) =>
    oddBytes.flatMap((odd) => {
      const value = name === "cookie" ? `session=${odd}` : odd
      // An unknown protocol gets an ordinary answer, after which only `close` ends the connection.
      const closing = name === "upgrade" ? { connection: "upgrade, close" } : {}
      return routes.map((route) => toCompleteRequest(route, { ...closing, [name]: value }))
    })
  )
  // Every route is asked to upgrade to HTTP/2 and to a WebSocket, although only one supports the latter. The
  // others give an ordinary answer, and without `close` they would keep the connection open after it.
  const upgrades = routes.flatMap((route) =>
    ["h2c", "websocket"].map((upgrade) =>
      toCompleteRequest(route, { ...upgradeHeaders, connection: "upgrade, close", upgrade })
    )
  )
  const keepAliveRequests = routes.map((route) => toCompleteRequest(route, { connection: "keep-alive" }))
  // The body is far longer than the head, so that a random cut nearly always lands in it.
  const uploads = [{}, { expect: "100-continue" }, { ...upgradeHeaders, upgrade: "h2c" }].map((headers) =>
    toRequest(target, commandRoute, headers, " ".repeat(40_000))
  )
  return { keepAliveRequests, oddHeaders, oddPaths, upgrades, uploads }
}

// --- WebSockets -------------------------------------------------------------------------------------------

/** The first byte of a frame holds its flags and its opcode. This one means a complete text message. */
const completeText = 0x81

const oddFirstBytes = [
  0x00, // a continuation, although no message has begun
  0x01, // a text that is never continued
  0x82, // a binary message
  0x83, // a reserved opcode
  0x88, // close
  0x89, // ping
  0xc1 // a compressed text, although no compression was negotiated
]

/**
 * A WebSocket frame with less than 64 KiB of text (RFC 6455, section 5.2). A client must mask its frames, and
 * a mask of zeros leaves the text as it is.
 */
const toFrame = (text: string, firstByte = completeText) => {
  const data = Buffer.from(text)
  const isMasked = 0x80
  // A length of 126 means that the real length follows in two bytes.
  const length =
    data.length < 126 ? [isMasked | data.length] : [isMasked | 126, data.length >> 8, data.length & 0xff]
  const mask = [0, 0, 0, 0]
  return Buffer.concat([Uint8Array.of(firstByte, ...length, ...mask), data])
}

/** The bytes of a connection that upgrades to a WebSocket, and sends these frames without waiting. */
const toSocket = (target: Target, ...frames: ReadonlyArray<Uint8Array>) =>
  Buffer.concat([toRequest(target, `GET /${target.id}`, upgradeHeaders), ...frames])

/**
 * The request ids of the messages. An odd message has a different one than the call that accompanies it on
 * its socket, so that it is not refused merely for its request id.
 */
const requestIds = { call: 1, oddCommand: 2, oddStates: 2, oddQuery: 3 }

/** A request of Effect's RPC, as JSON. */
const toMessage = (tag: string, payload: unknown, requestId: number) =>
  toJson({ _tag: "Request", id: requestId, tag, payload })

/** The message that calls a command with this idempotency key, or adds a live query with the id 1. */
const toCallMessage = ({ input, isCommand, tag }: Call, key: string) =>
  toMessage(tag, isCommand ? { key, input } : { id: 1, input }, requestIds.call)

/**
 * Returns `kinds`, which has a list of whole connections for each kind of test. It also returns material for
 * further ones: the `messages` of the calls, and `pickFrame`, which draws a well-formed frame.
 */
const deriveSockets = (values: Values, target: Target, calls: ReadonlyArray<Call>) => {
  const validCommand = calls[0]!
  const queryCalls = calls.filter(({ isCommand }) => !isCommand)

  // Messages that vary the input of a call, or the text of its idempotency key.
  const messages = [
    ...calls.map((call, at) => toCallMessage(call, `${at}`)),
    ...queryCalls.map(({ input, tag }) => toMessage(Rpcs.toOnce(tag), { input }, requestIds.call)),
    ...oddTexts.map((key) => toCallMessage(validCommand, key))
  ]
  const callFrames = messages.map((message) => toFrame(message))

  // Frames that vary the fields of the protocol itself.
  const oddStates = values
    .derive(Rpcs.StatesRequest)
    .map((payload) => toFrame(toMessage(Rpcs.states, payload, requestIds.oddStates)))
  // With their own request id, these can repeat the query id of another query on their socket.
  const oddQueries = Object.entries(target.contract.queries ?? {}).flatMap(([tag, method]) =>
    values
      .derive(Schema.Struct({ ...Rpcs.Query.fields, input: payloadOf(method) }))
      .map((payload) => toFrame(toMessage(tag, payload, requestIds.oddQuery)))
  )
  // Each of these is sent after `firstCommand`. Those with `follows` have to wait until it has run.
  const firstCommand = toFrame(toCallMessage(validCommand, "0"))
  const oddCommands = [
    ...values.derive(Schema.Struct({ ...Rpcs.Command.fields, input: Schema.Null })),
    ...calls.map(({ input }) => ({ key: "1", follows: "0", input }))
  ].map((payload) => toFrame(toMessage(validCommand.tag, payload, requestIds.oddCommand)))
  const controlFrames = ["Ack", "Interrupt", "Ping", "Eof"].flatMap((_tag) =>
    [requestIds.call, PageSocket.statesId].map((requestId) => toFrame(toJson({ _tag, requestId })))
  )

  // A socket gets results only if it has both a live query and the stream of states. So a frame that may be
  // one of the two is accompanied by the other.
  const openStates = toFrame(PageSocket.openStates)
  const pickQuery = () => toFrame(toCallMessage(values.pick(queryCalls), "0"))
  const kinds = [
    oddCommands.map((frame) => toSocket(target, firstCommand, frame)),
    callFrames.map((frame) => toSocket(target, openStates, frame)),
    oddStates.map((frame) => toSocket(target, frame, pickQuery())),
    oddQueries.map((frame) => toSocket(target, frame, openStates))
  ]
  const pickFrame = () =>
    values.pick(values.pick([callFrames, controlFrames, [openStates], oddStates, oddQueries]))
  return { kinds, messages, pickFrame }
}
