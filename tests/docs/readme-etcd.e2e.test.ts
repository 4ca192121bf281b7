/** The example in the README of `@effect-raft/etcd`. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Examples from "../support/Examples.ts"
import * as Http from "../support/Http.ts"

Command.scenario("the README's etcd server becomes ready, and answers as etcd", () =>
  Effect.gen(function* () {
    const { address, directory, start, untilReady, url } = yield* Examples.install([
      "docs/snippets/readme-etcd.ts"
    ])
    // A real etcd may have its port on this machine.
    const file = NodePath.join(directory, "readme-etcd.ts")
    NodeFs.writeFileSync(file, NodeFs.readFileSync(file, "utf8").replaceAll("127.0.0.1:2379", address(101)))
    yield* start("readme-etcd.ts")
    yield* untilReady(1)
    expect((yield* Http.request("GET", `${url(1)}/version`)).text).toContain("etcdserver")
  })
)
