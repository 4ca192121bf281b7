/** Invalid durations and sizes are typed errors with the name of the option. */
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import * as TcpClientServer from "@effect-raft/transport-tcp/TcpClientServer"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

const listen = "127.0.0.1:0"

const cases: ReadonlyArray<readonly [RegExp, Layer.Layer<never, { readonly message: string }>]> = [
  [
    /^keepAliveInterval: invalid value 0: expected a pos/,
    TcpTransport.layer({ listen, keepAliveInterval: 0 })
  ],
  [/^idleTimeout: invalid value NaN/, TcpTransport.layer({ listen, idleTimeout: NaN })],
  [/^maxUnsentBytes: invalid value -1/, TcpTransport.layer({ listen, maxUnsentBytes: -1 })],
  [/^idleTimeout: invalid value "-1 seconds"/, TcpClientServer.layer({ listen, idleTimeout: "-1 seconds" })],
  [/^maxAnswerBytes: invalid value 1.5/, TcpClientServer.layer({ listen, maxAnswerBytes: 1.5 })],
  [
    /^segmentBytes: .* at most 1073741824 bytes/,
    FileStorage.layer({ directory: "none", segmentBytes: "8 GiB" })
  ]
]

it.live("the adapters refuse invalid durations and sizes", () =>
  Effect.forEach(cases, ([expected, layer]) =>
    Effect.map(Effect.flip(Layer.build(layer)), ({ message }) => assert.match(message, expected))
  )
)
