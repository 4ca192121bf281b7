/**
 * Runs the example in the README of `@effect-raft/etcd`, a cluster of one node, as a real process.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Http from "../support/Http.ts"

Command.scenario("the README's etcd server becomes ready, and answers /version as etcd does", () =>
  Effect.gen(function* () {
    const { address, directory, start, untilReady, url } = yield* Examples.install([
      "docs/snippets/readme-etcd.ts"
    ])

    // A real etcd may be using port 2379 on this host. Move the server to the free port that `url(1)` and
    // `untilReady(1)` ask, which is `address(101)`.
    const file = NodePath.join(directory, "readme-etcd.ts")
    const source = NodeFs.readFileSync(file, "utf8")
    NodeFs.writeFileSync(file, source.replaceAll("127.0.0.1:2379", address(101)))

    yield* start("readme-etcd.ts")
    yield* untilReady(1)
    expect((yield* Http.request("GET", `${url(1)}/version`)).text).toContain("etcdserver")
  })
)
