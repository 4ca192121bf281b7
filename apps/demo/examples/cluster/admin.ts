/** For the operators of a program with a node: changes of its members, and backups. */
import { Effect, Layer } from "effect"
import { HttpRouter, HttpServerRequest, HttpServerResponse } from "effect/http"
import { ClusterMachine } from "@effect-raft/cluster"
import { Membership, type RaftError } from "@effect-raft/core"
import { NodeHttpServer } from "@effect/platform-node"
import { createServer } from "node:http"

const refusal = ({ message, outcome }: RaftError.RaftError) =>
  Effect.succeed(HttpServerResponse.text(`${message}\n`, { status: outcome === "unknown" ? 504 : 503 }))

/** Only the leader can do this. The message of another node names it. */
const changeMembers = Effect.gen(function* () {
  const change = yield* HttpServerRequest.schemaBodyJson(Membership.MembershipChange)
  const node = yield* ClusterMachine.Node
  return yield* HttpServerResponse.json(yield* node.changeMembership(change))
}).pipe(Effect.catchTag("RaftError", refusal))

const backup = Effect.gen(function* () {
  const node = yield* ClusterMachine.Node
  return HttpServerResponse.stream((yield* node.backup).bytes)
}).pipe(Effect.catchTag("RaftError", refusal))

/** Also a page in a browser on this machine can send requests. It has another host name, and may let it point to this machine. */
const notForPages = <E, R>(route: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>) =>
  Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ headers }) =>
    /^(127\.0\.0\.1|localhost)(:|$)/.test(headers["host"] ?? "")
      ? route
      : Effect.succeed(HttpServerResponse.empty({ status: 403 }))
  )

/** Listens only for this machine, because it does not check certificates. */
export const layerAdmin = (port: number) =>
  HttpRouter.serve(
    HttpRouter.addAll([
      // A page of another site can make a browser send a POST, but not a PUT.
      HttpRouter.route("PUT", "/members", notForPages(changeMembers)),
      HttpRouter.route("GET", "/backup", notForPages(backup))
    ])
  ).pipe(Layer.provide(NodeHttpServer.layer(() => createServer(), { host: "127.0.0.1", port })))
