/** The server of several groups applies the roles of certificates, and the `authorize` of each group. */
import { readFileSync } from "node:fs"
import * as Https from "node:https"
import { Groups, RaftStorage, RaftTransport, StateMachine } from "@effect-raft/core"
import { AccessDenied } from "@effect-raft/core/RaftError"
import { NodeHttp } from "@effect-raft/node"
import { Authority, type Files } from "@effect-raft/test-certificates/Authority"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { addresses, temporaryDirectory } from "../support/Places.ts"

class Door extends StateMachine.Service<Door>()("test/Door", {
  state: Schema.Boolean,
  initial: false,
  authorize: (isLocked) =>
    isLocked ? new AccessDenied({ kind: "PermissionDenied", detail: "it is locked" }) : undefined,
  commands: { Lock: { apply: () => ({ state: true }) } }
}) {}

class Doors extends Groups.Service<Doors>()("test/Doors", { machine: Door, count: 2 }) {}

const config = { electionTimeout: "100 millis", heartbeatInterval: "20 millis" } as const
const layerDoors = Doors.layer({ nodeId: "n1", members: { n1: "memory:1" }, config }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
)

const statusOf = (address: string, files: Files | undefined, method: string, path: string) =>
  Effect.callback<number | undefined>((resume) => {
    const certificate = files && {
      cert: readFileSync(files.certificateFile),
      key: readFileSync(files.keyFile)
    }
    const headers = { "content-type": "application/json" }
    const options = { method, path, headers, agent: false, rejectUnauthorized: false, ...certificate }
    Https.request(`https://${address}`, options, (response) =>
      resume(Effect.succeed(response.resume().statusCode))
    )
      .on("error", (error) => resume(Effect.die(error)))
      .end(method === "POST" ? "{}" : undefined)
  })

it.live("the paths of groups need the same role and permission as those of a node", () =>
  Effect.gen(function* () {
    const [{ n1: listen }, directory] = [yield* addresses, yield* temporaryDirectory]
    const authority = new Authority()
    const issue = (name: string, role: string) => authority.issue(directory, { name, role })
    const [reader, operator] = [issue("ann", "reader"), issue("bob", "operator")]
    yield* Layer.build(NodeHttp.layerGroups(Doors.Nodes, { listen, tls: issue("n1", "node") }))
    const { all } = yield* Doors
    yield* all[0]!.state()
    yield* all[1]!.Lock()

    const cases = [
      [undefined, "GET", "/livez", 200],
      [undefined, "GET", "/", 403],
      [undefined, "GET", "/groups", 403],
      [undefined, "GET", "/metrics", 403],
      [undefined, "GET", "/groups/0-of-2/status", 403],
      [reader, "GET", "/groups", 200],
      [reader, "GET", "/groups/0-of-2/backup", 200],
      [reader, "POST", "/groups/0-of-2/%6ceadership", 403],
      [reader, "GET", "/groups/0-of-2/livez/../backup", 404],
      [reader, "POST", "/groups/0-of-2/leadership", 403],
      [operator, "GET", "/backup", 404],
      [operator, "GET", "/groups/0-of-2/backup", 200],
      [operator, "GET", "/groups/1-of-2/backup", 403],
      [operator, "POST", "/groups/1-of-2/leadership", 403]
    ] as const
    for (const [files, method, path, status] of cases)
      assert.strictEqual(yield* statusOf(listen, files, method, path), status, `${method} ${path}`)
  }).pipe(Effect.provide(layerDoors))
)
