/**
 * A fake `WebSocket` with which a test plays the server of a real page. It records what the page sends, and
 * answers only pings and the page's first call (`Rpcs.hello`) by itself. Everything else gets an answer only
 * when the test calls a method such as `answer` or `reply`. Await these methods: they return when the page
 * has reacted. `useScriptedSockets` in `Board.ts` installs the class, together with fake timers.
 *
 * The frames are the JSON messages of Effect's RPC, and `src/internal/Rpcs.ts` describes the calls. In short:
 *
 * - A command is a request, which the server ends with an `Exit`.
 * - A live query is a request that stays open, and gets no result of its own.
 * - The results of all live queries arrive together on one stream. Each item of that stream is a _state_. It
 *   has the results that have changed, and the idempotency keys of the page's commands that it _includes_,
 *   which means that they have been applied.
 */
import { vi } from "vitest"
import * as Rpcs from "../../src/internal/Rpcs.ts"
import * as Tokens from "../../src/internal/Tokens.ts"

/** A message from the page. This type merges all kinds, so a message has only some of these fields. */
interface Message {
  /** The kind of message, such as "Request", "Interrupt" or "Ping". */
  readonly _tag: string
  readonly id: string | number
  /** The request that an "Interrupt" ends. */
  readonly requestId?: string | number
  /** The name of the RPC that a request calls: a command, a query, or one such as `Rpcs.states`. */
  readonly tag: string
  /** See `Command`, `Query` and `StatesRequest` in `Rpcs.ts`. */
  readonly payload: {
    readonly key: string
    readonly keys: ReadonlyArray<string>
    readonly caller: string | null
    readonly follows?: string
    readonly input: unknown
    readonly id: number
    readonly after: number
  }
}

/** A live query's result in a state: a whole answer, a patch for the previous answer, or an error. */
type Result =
  | { readonly value: unknown }
  | { readonly patch: unknown }
  | { readonly error: unknown; readonly hasEnded: boolean }

interface StateOptions {
  /**
   * How many of the commands that were sent on this socket the state includes, from the oldest on. `true`
   * means all of them. Default: none.
   */
  readonly includes?: boolean | number
  /** Tells the page to forget its earlier results. The first state of a stream always does so. */
  readonly isFirst?: boolean
  /** Tells the page that a slow query has held this state back. */
  readonly isSlow?: boolean
}

/** The values of `WebSocket.readyState`. */
const ReadyState = { connecting: 0, open: 1, closed: 3 }
/** The close code of a connection that has failed or was lost (RFC 6455). */
const abnormalClosure = 1006

/** An encoded `ApiError` which says that the call has had no effect. */
export const toApiError = (status: number) => ({ _tag: "ApiError", status, outcome: "none", message: "" })

const stepMillis = 100
const ticksPerStep = 10

/**
 * Advances the fake timers in steps, and lets the page's fibers run before each step. Without an argument, it
 * only lets them run. Fibers yield through `setImmediate`, which is not faked, so they need real ticks of the
 * event loop.
 */
export const advance = async (millis = 0) => {
  for (let leftMillis = millis; leftMillis >= 0; leftMillis -= stepMillis) {
    for (let tick = 0; tick < ticksPerStep; tick++) await new Promise(setImmediate)
    vi.advanceTimersByTime(Math.min(stepMillis, leftMillis))
  }
}

export class ScriptedSocket extends EventTarget {
  // The static fields describe the browser and all its servers. Tests may change them.

  /** Every socket that was created in this test, oldest first. */
  static all: Array<ScriptedSocket> = []
  /** While this is set, no socket opens. Those that are open already stay open. */
  static isDown = false
  /** The user whose login cookie the browser has. A change affects only sockets that are created later. */
  static login: string | null = null
  /** How long the handshakes of TCP, TLS and the upgrade take. */
  static openMillis = (_url: string) => 0
  /** The log index of the latest state that any server has sent. */
  static index = 0
  /** After how long a page is told to replace its socket. An hour keeps renewals out of most tests. */
  static renewAfterMillis = 3_600_000
  /** Returns the user to whom a login token belongs, or `null` if the server does not accept the token. */
  static verify = (_token: string): string | null => null

  /** The user of this socket: that of its token if it has one, and otherwise that of the cookie. */
  readonly caller: string | null
  readonly url: string
  /** Every message that the page has sent on this socket. */
  readonly sent: Array<Message> = []
  readyState = ReadyState.connecting
  /** A frozen server keeps the socket open, but no longer answers pings or `Rpcs.hello`. */
  isFrozen = false
  /** The request of the stream that got the latest state. A state on any other stream is its first. */
  private answeredStream: Message | undefined
  /** The requests that have got their `Exit`. */
  private readonly ended = new Set<Message>()

  constructor(url: string, protocols: ReadonlyArray<string>) {
    super()
    const token = Tokens.fromProtocols(protocols.join(", "))
    this.caller = token === undefined ? ScriptedSocket.login : ScriptedSocket.verify(token)
    this.url = url
    ScriptedSocket.all.push(this)
    const finishHandshake = () => {
      if (ScriptedSocket.isDown || this.readyState !== ReadyState.connecting)
        return this.close(abnormalClosure)
      this.readyState = ReadyState.open
      this.dispatchEvent(new Event("open"))
    }
    const millis = ScriptedSocket.openMillis(url)
    if (millis === 0) setImmediate(finishHandshake)
    else setTimeout(finishHandshake, millis)
  }

  /** Called by the page. */
  send(text: string) {
    const message = JSON.parse(text) as Message
    this.sent.push(message)
    if (this.isFrozen) return
    if (message._tag === "Ping") this.emit('{"_tag":"Pong"}')
    if (message.tag !== Rpcs.hello) return
    const exit = {
      _tag: "Success",
      value: { caller: this.caller, renewAfterMillis: ScriptedSocket.renewAfterMillis }
    }
    this.emit(JSON.stringify({ _tag: "Exit", requestId: message.id, exit }))
  }

  /** Called by the page, or by a test to close the socket from the side of the server. */
  close(code: number) {
    if (this.readyState === ReadyState.closed) return
    this.readyState = ReadyState.closed
    this.dispatchEvent(Object.assign(new Event("close"), { code }))
  }

  /** All requests for this RPC, oldest first, including those that have ended. */
  requests(tag: string) {
    return this.sent.filter((message) => message.tag === tag)
  }

  /** The requests for this RPC that neither side has ended, oldest first. */
  open(tag: string) {
    const interrupted = this.sent.filter(({ _tag }) => _tag === "Interrupt").map(({ requestId }) => requestId)
    return this.requests(tag).filter(
      (request) => !this.ended.has(request) && !interrupted.includes(request.id)
    )
  }

  /** Sends a raw frame to the page, without waiting for the page to react. */
  emit(frame: string) {
    queueMicrotask(() => this.dispatchEvent(new MessageEvent("message", { data: frame })))
  }

  /** Sends a message to the page, and lets the page react. */
  deliver(message: object) {
    this.emit(JSON.stringify(message))
    return advance()
  }

  /**
   * Sends a state. `results` is keyed by the names of queries, and each result goes to the latest call of its
   * query.
   */
  state(results: Readonly<Record<string, Result>>, options?: StateOptions) {
    const withIds = Object.entries(results).map(([tag, result]) => ({
      id: this.requests(tag).at(-1)!.payload.id,
      ...result
    }))
    return this.results(withIds, options)
  }

  /** Sends a state on the latest stream. Each result has the id that the page has given its query. */
  results(
    results: ReadonlyArray<Result & { readonly id: number }>,
    { includes = false, isFirst = false, isSlow = false }: StateOptions = {}
  ) {
    const commandKeys = Array.from(new Set(this.sent.flatMap(({ payload }) => payload?.key ?? [])))
    const includedCount = includes === true ? commandKeys.length : Number(includes)
    const stream = this.requests(Rpcs.states).at(-1)!
    ScriptedSocket.index++
    const state = {
      index: ScriptedSocket.index,
      isFirst: isFirst || this.answeredStream !== stream,
      isSlow,
      includedKeys: commandKeys.slice(0, includedCount),
      results
    }
    this.answeredStream = stream
    return this.deliver({ _tag: "Chunk", requestId: stream.id, values: [state] })
  }

  /** Sends a state with a new answer for one live query. */
  answer(tag: string, value: unknown, options?: StateOptions) {
    return this.state({ [tag]: { value } }, options)
  }

  /** Sends a state in which a live query has an `ApiError`, such as 403. The query stays live. */
  deny(tag: string, status: number) {
    return this.state({ [tag]: { error: toApiError(status), hasEnded: false } })
  }

  /** Ends the oldest open request for this RPC with an encoded `Exit`. */
  exit(tag: string, exit: object) {
    const request = this.open(tag)[0]!
    this.ended.add(request)
    return this.deliver({ _tag: "Exit", requestId: request.id, exit })
  }

  /** Ends the oldest open request for this RPC with a success. It sends no state. */
  reply(tag: string, value: unknown) {
    return this.exit(tag, { _tag: "Success", value })
  }

  /** Replies to a command, and then sends a state that includes all commands of this socket. */
  async succeed(tag: string, value: unknown) {
    await this.reply(tag, value)
    await this.state({}, { includes: true })
  }

  /** Fails the oldest open request for this RPC. `reason` is an encoded reason of a `Cause`. */
  failWith(tag: string, reason: object) {
    return this.exit(tag, { _tag: "Failure", cause: [reason] })
  }

  /** Fails the oldest open request for this RPC with an `ApiError` of this status. */
  refuse(tag: string, status: number) {
    return this.failWith(tag, { _tag: "Fail", error: toApiError(status) })
  }
}
