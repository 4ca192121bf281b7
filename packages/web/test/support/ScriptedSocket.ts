/** A WebSocket whose server is the test, in virtual time. */
import { vi } from "vitest"
import * as Rpcs from "../../src/internal/Rpcs.ts"
import * as Tokens from "../../src/internal/Tokens.ts"

interface Message {
  readonly _tag: string
  readonly id: string | number
  readonly requestId?: string | number
  readonly tag: string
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

type Result =
  | { readonly value: unknown }
  | { readonly patch: unknown }
  | { readonly error: unknown; readonly hasEnded: boolean }

interface StateOptions {
  readonly includes?: boolean | number
  readonly isFirst?: boolean
  readonly isSlow?: boolean
}

export const toApiError = (status: number) => ({ _tag: "ApiError", status, outcome: "none", message: "" })

/** Fibers yield through `setImmediate`, which stays real. */
export const advance = async (millis = 0) => {
  for (let left = millis; left >= 0; left -= 100) {
    for (let tick = 0; tick < 10; tick++) await new Promise(setImmediate)
    vi.advanceTimersByTime(Math.min(100, left))
  }
}

export class ScriptedSocket extends EventTarget {
  static all: Array<ScriptedSocket> = []
  static isDown = false
  /** Whose cookie the browser has. A socket keeps that of its upgrade. */
  static login: string | null = null
  /** How long the handshakes of TCP, TLS and the upgrade take. */
  static openMillis = (_url: string) => 0
  /** That of the last state that any server has sent. */
  static index = 0
  static renewAfterMillis = 3_600_000
  /** Whose token this is, if the server still accepts it. */
  static verify = (_token: string): string | null => null
  readonly caller: string | null
  readonly url: string
  readonly sent: Array<Message> = []
  readyState = 0
  isFrozen = false
  /** The stream that has had a state. */
  private answeredStream: Message | undefined
  /** The requests that have got their `Exit`. */
  private readonly ended = new Set<Message>()

  constructor(url: string, protocols: ReadonlyArray<string>) {
    super()
    const token = Tokens.fromProtocols(protocols.join(", "))
    this.caller = token === undefined ? ScriptedSocket.login : ScriptedSocket.verify(token)
    this.url = url
    ScriptedSocket.all.push(this)
    const open = () => {
      if (ScriptedSocket.isDown || this.readyState !== 0) return this.close(1006)
      this.readyState = 1
      this.dispatchEvent(new Event("open"))
    }
    const millis = ScriptedSocket.openMillis(url)
    if (millis === 0) setImmediate(open)
    else setTimeout(open, millis)
  }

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

  close(code: number) {
    if (this.readyState === 3) return
    this.readyState = 3
    this.dispatchEvent(Object.assign(new Event("close"), { code }))
  }

  requests(tag: string) {
    return this.sent.filter((message) => message.tag === tag)
  }

  /** The requests that neither side has ended. */
  open(tag: string) {
    const interrupted = this.sent.filter(({ _tag }) => _tag === "Interrupt").map(({ requestId }) => requestId)
    return this.requests(tag).filter(
      (request) => !this.ended.has(request) && !interrupted.includes(request.id)
    )
  }

  emit(frame: string) {
    queueMicrotask(() => this.dispatchEvent(new MessageEvent("message", { data: frame })))
  }

  deliver(message: object) {
    this.emit(JSON.stringify(message))
    return advance()
  }

  /**
   * Sends a state with results by the names of their queries, for the latest call of each. With `includes`,
   * it has so many of the commands of this socket, or all.
   */
  state(results: Readonly<Record<string, Result>>, options?: StateOptions) {
    const withIds = Object.entries(results).map(([tag, result]) => ({
      id: this.requests(tag).at(-1)!.payload.id,
      ...result
    }))
    return this.results(withIds, options)
  }

  results(
    results: ReadonlyArray<Result & { readonly id: number }>,
    { includes = false, isFirst = false, isSlow = false }: StateOptions = {}
  ) {
    const keys = new Set(this.sent.flatMap(({ payload }) => payload?.key ?? []))
    const stream = this.requests(Rpcs.states).at(-1)!
    const state = {
      index: ++ScriptedSocket.index,
      isFirst: isFirst || this.answeredStream !== stream,
      isSlow,
      includedKeys: Array.from(keys).slice(0, includes === true ? undefined : Number(includes)),
      results
    }
    this.answeredStream = stream
    return this.deliver({ _tag: "Chunk", requestId: stream.id, values: [state] })
  }

  answer(tag: string, value: unknown, options?: StateOptions) {
    return this.state({ [tag]: { value } }, options)
  }

  deny(tag: string, status: number) {
    return this.state({ [tag]: { error: toApiError(status), hasEnded: false } })
  }

  /** Ends the oldest request of this method that is still open. */
  exit(tag: string, exit: object) {
    const request = this.open(tag)[0]!
    this.ended.add(request)
    return this.deliver({ _tag: "Exit", requestId: request.id, exit })
  }

  reply(tag: string, value: unknown) {
    return this.exit(tag, { _tag: "Success", value })
  }

  /** The reply to a command, and a state that includes it. */
  async succeed(tag: string, value: unknown) {
    await this.reply(tag, value)
    await this.state({}, { includes: true })
  }

  failWith(tag: string, reason: object) {
    return this.exit(tag, { _tag: "Failure", cause: [reason] })
  }

  refuse(tag: string, status: number) {
    return this.failWith(tag, { _tag: "Fail", error: toApiError(status) })
  }
}
