/**
 * Tests that the layers for TCP and for file storage check their durations and sizes. An invalid one must be
 * a typed error, not a defect, and its message must begin with the name of the option.
 */
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

const listen = "127.0.0.1:0"

interface Case {
  readonly title: string
  readonly layer: Layer.Layer<never, { readonly message: string }>
  readonly message: RegExp
}

const cases: ReadonlyArray<Case> = [
  {
    title: "TcpTransport refuses a duration of zero",
    layer: TcpTransport.layer({ listen, keepAliveInterval: 0 }),
    message: /^keepAliveInterval: invalid value 0: expected a pos/
  },
  {
    title: "TcpTransport refuses a duration that is NaN",
    layer: TcpTransport.layer({ listen, idleTimeout: NaN }),
    message: /^idleTimeout: invalid value NaN/
  },
  {
    title: "TcpTransport refuses a negative size",
    layer: TcpTransport.layer({ listen, maxUnsentBytes: -1 }),
    message: /^maxUnsentBytes: invalid value -1/
  },
  {
    title: "TcpClientServer refuses a negative duration",
    layer: TcpClientServer.layer({ listen, idleTimeout: "-1 seconds" }),
    message: /^idleTimeout: invalid value "-1 seconds"/
  },
  {
    title: "TcpClientServer refuses a size that is not a whole number",
    layer: TcpClientServer.layer({ listen, maxAnswerBytes: 1.5 }),
    message: /^maxAnswerBytes: invalid value 1.5/
  },
  {
    title: "FileStorage refuses segments of more than 1 GiB",
    layer: FileStorage.layer({ directory: "none", segmentBytes: "8 GiB" }),
    message: /^segmentBytes: .* at most 1073741824 bytes/
  }
]

for (const { layer, message, title } of cases)
  it.live(title, () =>
    Effect.gen(function* () {
      const error = yield* Effect.flip(Layer.build(layer))
      assert.match(error.message, message)
    })
  )
