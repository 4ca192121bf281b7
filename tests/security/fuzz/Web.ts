/**
 * What a stranger can send to a web port, as the bytes of whole connections. An HTTP client would refuse to
 * send most of it.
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
import { toJson } from "./Routes.ts"
import type { Values } from "./Values.ts"

export const oddTexts = [
  ...[
    "\ud83d",
    "\udc00",
    "\0",
    "\ufeff",
    "\ufffd",
    "\uffff",
    "\u202e",
    "\u2028",
    "e\u0301",
    "İ",
    "😀"
  ].flatMap((text) => [text, `${text}a`, text.repeat(20), text.repeat(40)]),
  "\n\u001b[2Jforged"
]

/** For paths and headers, one byte for each character. */
const oddBytes = [
  ...'% %00 %ff %c0%af %ed%a0%bd %ef%bb%bf .. %2e%2e/ // \\ [ : ; = " ? # * __proto__ \xff\xfe \0'.split(" "),
  "",
  "a".repeat(300),
  "a/".repeat(4000)
]

const headerNames =
  "host origin cookie idempotency-key content-type content-encoding transfer-encoding accept-encoding expect range if-none-match upgrade traceparent b3 x-forwarded-proto sec-websocket-key sec-websocket-protocol sec-websocket-extensions __proto__"

const upgrade = {
  connection: "upgrade",
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": "AAAAAAAAAAAAAAAAAAAAAA=="
}

export interface Exchange {
  readonly bytes: Uint8Array
  /** The client does not wait for an answer, but ends the connection in this way. */
  readonly abort?: "end" | "resetAndDestroy"
}

/** A frame whose mask is zero. `first` has its flags and opcode. */
const toFrame = (content: string | Uint8Array, first = 0x81) => {
  const data = Buffer.from(content)
  const length = data.length < 126 ? [0x80 | data.length] : [0xfe, data.length >> 8, data.length & 0xff]
  return Buffer.concat([Uint8Array.of(first, ...length, 0, 0, 0, 0), data])
}

/**
 * At most `count` exchanges of each kind with the contract at `/<id>`. `routes` are further ones, such as
 * "PUT /session".
 */
export const derive = (
  values: Values,
  count: number,
  target: { id: string; contract: Contract; cookie: string; routes: ReadonlyArray<string> }
): ReadonlyArray<Exchange> => {
  const { contract, cookie, id } = target
  const { commands = {}, queries = {} } = contract
  const toRequest = (route: string, more: object = {}, body: string | Uint8Array = "") => {
    const content = { "content-type": "application/json", "content-length": Buffer.byteLength(body) }
    const headers = Object.entries({ host: "web", connection: "close", cookie, ...content, ...more })
    const head = [`${route} HTTP/1.1`, ...headers.map((header) => header.join(": ")), "\r\n"].join("\r\n")
    return Buffer.concat([Buffer.from(head, "latin1"), Buffer.from(body)])
  }
  const toSocket = (...frames: ReadonlyArray<Uint8Array>) =>
    Buffer.concat([toRequest(`GET /${id}`, upgrade), ...frames])

  const calls = Object.entries({ ...commands, ...queries }).flatMap(([tag, method]) =>
    values.derive(payloadOf(method)).map((input) => ({ tag, input }))
  )
  const requests = calls.map(({ input, tag }) => {
    if (tag in commands) return toRequest(`POST /${id}/${tag}`, {}, toJson(input))
    const fields = Object.entries(Predicate.isObject(input) ? input : {})
    // In a URL, a string has no quotes.
    const toText = (value: unknown) => toJson(value, 1000).replace(/^"(.*)"$/, "$1")
    const query = fields.map(([name, value]) => `${name}=${encodeURIComponent(toText(value))}`)
    return toRequest(`GET /${id}/${tag}${values.pick(["", "/changes"])}?${query.join("&")}`)
  })
  const toCall = (tag: string, payload: unknown, requestId = 1) =>
    toJson({ _tag: "Request", id: requestId, tag, payload })
  const toMessage = ({ input, tag }: (typeof calls)[number], key: string | number) =>
    toCall(tag, tag in commands ? { key: `${key}`, input } : { id: 1, input })
  const askedOnce = calls.flatMap(({ input, tag }) =>
    tag in queries ? [toCall(Rpcs.toOnce(tag), { input })] : []
  )
  const messages = [
    ...calls.map(toMessage),
    ...askedOnce,
    ...oddTexts.map((key) => toMessage(calls[0]!, key))
  ]
  const frames = messages.map((message) => toFrame(message))
  const openStates = toFrame(PageSocket.openStates)
  const controls = ["Ack", "Interrupt", "Ping", "Eof"].flatMap((_tag) =>
    [1, PageSocket.statesId].map((requestId) => toFrame(toJson({ _tag, requestId })))
  )

  // A stream of states sends nothing until its socket has a query, so each is followed by one.
  const queryCalls = calls.filter(({ tag }) => tag in queries)
  const anyQuery = () => toFrame(toMessage(values.pick(queryCalls), 0))
  const oddStates = values
    .derive(Rpcs.StatesRequest)
    .map((payload) => toFrame(toCall(Rpcs.states, payload, 2)))
  // These have their own request id, so that they can repeat the id of another query.
  const oddQueries = Object.entries(queries).flatMap(([tag, method]) =>
    values
      .derive(Schema.Struct({ ...Rpcs.Query.fields, input: payloadOf(method) }))
      .map((payload) => toFrame(toCall(tag, payload, 3)))
  )
  // Each follows a valid command with the key "0".
  const oddCommands = values
    .derive(Schema.Struct({ ...Rpcs.Command.fields, input: Schema.Null }))
    .concat(calls.map(({ input }) => ({ key: "1", follows: "0", input })))
    .map((payload) => toFrame(toCall(calls[0]!.tag, payload, 2)))
  const sockets = [
    oddCommands.map((frame) => toSocket(frames[0]!, frame)),
    frames.map((frame) => toSocket(openStates, frame)),
    oddStates.map((frame) => toSocket(frame, anyQuery())),
    oddQueries.map((frame) => toSocket(frame, openStates))
  ]

  const routes = [
    ...target.routes,
    `GET /${id}`,
    `POST /${id}/${calls[0]!.tag}`,
    ...Object.keys(queries).map((tag) => `GET /${id}/${tag}`)
  ]
  const toValid = (route: string, headers: object = {}) =>
    route === `GET /${id}`
      ? Buffer.concat([toRequest(route, { ...upgrade, ...headers }), frames[0]!])
      : toRequest(route, headers, route.startsWith("POST") ? toJson(calls[0]!.input) : "")
  const oddPaths = oddBytes.flatMap((odd) =>
    [
      `GET ${odd}`,
      `GET http://${odd}/`,
      ...routes.flatMap((at) => [`${at}/${odd}`, `${at}?${odd}=${odd}`])
    ].map((route) => toValid(route))
  )
  const oddHeaders = headerNames
    .split(" ")
    .flatMap((name) =>
      oddBytes.flatMap((odd) =>
        routes.map((route) => toValid(route, { [name]: name === "cookie" ? `session=${odd}` : odd }))
      )
    )
  const otherUpgrades = routes.flatMap((route) =>
    ["h2c", "websocket"].map((protocol) => toValid(route, { ...upgrade, upgrade: protocol }))
  )

  const repeat = (make: () => Uint8Array) => Array.from({ length: count / 2 }, make)
  const anyFrame = () => values.pick(values.pick([frames, controls, [openStates], oddStates, oddQueries]))
  const upload = (headers: object) => toRequest(`POST /${id}/${calls[0]!.tag}`, headers, " ".repeat(40_000))
  const uploads = [{}, { expect: "100-continue" }, { ...upgrade, upgrade: "h2c" }].map(upload)
  const aborted = [
    repeat(() => values.pick(values.damage(values.pick(requests)))),
    repeat(() => values.damage(values.pick(uploads))[0]!),
    repeat(() => toSocket(values.pick(values.damage(anyFrame())))),
    repeat(() => toSocket(...Array.from({ length: 6 }, anyFrame))),
    repeat(() => toSocket(toFrame(values.pick(messages), values.pick([0, 1, 0x82, 0x83, 0x88, 0x89, 0xc1])))),
    repeat(() =>
      Buffer.concat([toValid(values.pick(routes), { connection: "keep-alive" }), values.pick(otherUpgrades)])
    )
  ]
  return [
    ...[requests, ...sockets, oddPaths, oddHeaders, otherUpgrades]
      .flatMap((kind) => values.sample(kind, count))
      .map((bytes) => ({ bytes })),
    ...aborted.flat().map((bytes) => ({ bytes, abort: values.pick(["end", "resetAndDestroy"] as const) }))
  ]
}

/**
 * Returns what the server has sent until the connection closed, or until the first answer of a socket or
 * stream.
 */
export const send = Effect.fnUntraced(function* (
  port: number,
  { abort, bytes }: Exchange
): Effect.fn.Return<string, never, Scope> {
  const socket = createConnection({ host: "127.0.0.1", port })
  yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
  let text = ""
  const answered = Effect.callback<void>((resume) => {
    socket.on("error", ({ message }) => (text += message)).on("close", () => resume(Effect.void))
    socket.on(
      "data",
      (chunk) => /"requestId"|\ndata: /.test((text += chunk.toString())) && resume(Effect.void)
    )
    socket.write(bytes)
  })
  // The server has read the bytes by the time it has answered a later request.
  const read = abort ? send(port, { bytes: Buffer.from("GET /none HTTP/1.0\r\n\r\n") }) : Effect.never
  const hasEnded = yield* Effect.isSuccess(Effect.timeout(Effect.race(answered, read), "15 seconds"))
  if (abort && socket.readyState === "open") socket[abort]()
  return hasEnded ? text : "no answer"
}, Effect.scoped)
