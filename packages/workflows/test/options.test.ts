/**
 * `RaftRunner.layer` refuses invalid options with a typed error, whose message says what is wrong. A _runner_
 * is a process that executes workflows and entities in Effect's cluster. The option `runner` is the address
 * at which other runners reach it. The state machine is in memory, and the ports are real.
 */
import { assert, it } from "@effect/vitest"
import { EntityId } from "effect/cluster/EntityId"
import { Sharding } from "effect/cluster/Sharding"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { ClusterMachine } from "../src/ClusterMachine.ts"
import * as RaftRunner from "../src/RaftRunner.ts"
import * as NodeSocketServer from "@effect/platform-node/NodeSocketServer"
import type * as NetAddress from "effect/net/NetAddress"

/** Starts a runner with these options, and returns the error with which that fails. */
const failureOf = (options: RaftRunner.Options) =>
  Effect.flip(Layer.build(Layer.provide(RaftRunner.layer(options), ClusterMachine.layerMemory)))

// Each case has the options, and a part of the expected message.
it.effect.each([
  [{ fastFailOver: true }, "fastFailOver: unknown option; did you mean fastFailover?"],
  [{ fastFailover: "no" }, 'fastFailover: invalid value "no"'],
  [{ runner: undefined }, "runner: invalid value undefined: expected the address"],
  // Other runners can't connect to an address without a port, with the wildcard host, or with port 0.
  [{ runner: "10.0.0.1" }, 'runner: invalid value "10.0.0.1"'],
  [{ runner: "0.0.0.0:7301" }, 'runner: invalid value "0.0.0.0:7301"'],
  [{ runner: "127.0.0.1:0" }, 'runner: invalid value "127.0.0.1:0"'],
  // Without TLS or `insecure`, a runner may listen only on a loopback address.
  [{ runner: "192.0.2.1:7301" }, "192.0.2.1 is outside this host"],
  [
    { runner: "127.0.0.1:7301", sharding: { runnerListenAddress: Option.some({ host: "::", port: 7301 }) } },
    ":: is outside this host"
  ],
  // 192.0.2.1 is reserved for documentation, so no host can listen there.
  [{ runner: "192.0.2.1:7301", insecure: true }, "this host has no such address"],
  [{ maxBytes: "much" }, 'maxBytes: invalid value "much"'],
  [{ keepFinished: "1 fortnight" }, 'keepFinished: invalid value "1 fortnight"'],
  [{ sharding: { shardLockExpiration: "6s" } }, 'sharding.shardLockExpiration: invalid value "6s"'],
  [{ sharding: { shardLockExpiry: "6 seconds" } }, "sharding.shardLockExpiry: unknown option"]
] as const)("the options %o are refused with InvalidOptions", ([options, message]) =>
  Effect.gen(function* () {
    // `runner: false` is valid and needs no port, so only the options of the case can cause the failure.
    const error = yield* failureOf({ runner: false, ...(options as object) })
    assert.strictEqual(error._tag, "InvalidOptions")
    assert.include(error.message, message)
  })
)

it.effect("a setting of sharding that is undefined keeps its default", () =>
  Effect.gen(function* () {
    const shardWith = (sharding: object) =>
      Effect.provide(
        Sharding.useSync(({ getShardId }) => getShardId(EntityId.make("ann"), "default").id),
        Layer.provide(RaftRunner.layer({ runner: false, sharding }), ClusterMachine.layerMemory)
      )
    assert.strictEqual(yield* shardWith({ shardsPerGroup: undefined }), yield* shardWith({}))
  })
)

it.live("a runner whose port is in use fails with a typed error", () =>
  Effect.gen(function* () {
    // Another server takes a free port first.
    const { address } = yield* NodeSocketServer.make({ host: "127.0.0.1", port: 0 })
    const runner = `127.0.0.1:${(address as NetAddress.InetAddress).port}`
    const error = yield* failureOf({ runner })
    assert.match(error.message, /^runner: Cannot listen for runners at 127.0.0.1:\d+: .*EADDRINUSE/)
  })
)
