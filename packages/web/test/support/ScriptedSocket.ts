/** A WebSocket whose server is the test, in virtual time. */
import { vi } from "vitest"
import * as Rpcs from "../../src/internal/Rpcs.ts"

interface Message {
  readonly _tag: string
  readonly id: string | number
  readonly requestId?: string | number
  readonly tag: string
  readonly payload: { readonly key: string; readonly caller: string | null; readonly input: unknown }
}

/** Fibers yield through `setImmediate`, which stays real. */
export const advance = async (millis = 0) => {
  for (let left = millis; left >= 0; left -= 100) {
    for (let turn = 0; turn < 10; turn++) await new Promise(setImmediate)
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
  readonly caller = ScriptedSocket.login
  readonly url: string
  readonly sent: Array<Message> = []
  readyState = 0
  isFrozen = false

  constructor(url: string) {
    super()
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
    if (message.tag !== Rpcs.whoAmI) return
    const exit = { _tag: "Success", value: this.caller }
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

  emit(frame: string) {
    queueMicrotask(() => this.dispatchEvent(new MessageEvent("message", { data: frame })))
  }

  deliver(message: object) {
    this.emit(JSON.stringify(message))
    return advance()
  }

  answer(tag: string, value: unknown, at = -1) {
    return this.deliver({ _tag: "Chunk", requestId: this.requests(tag).at(at)!.id, values: [value] })
  }

  exit(tag: string, exit: object) {
    return this.deliver({ _tag: "Exit", requestId: this.requests(tag).at(-1)!.id, exit })
  }

  succeed(tag: string, value: unknown) {
    return this.exit(tag, { _tag: "Success", value })
  }

  failWith(tag: string, reason: object) {
    return this.exit(tag, { _tag: "Failure", cause: [reason] })
  }

  refuse(tag: string, status: number) {
    return this.failWith(tag, {
      _tag: "Fail",
      error: { _tag: "ApiError", status, outcome: "none", message: "" }
    })
  }
}
