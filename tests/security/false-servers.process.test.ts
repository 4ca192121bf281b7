/** Each of our clients connects to servers that are not nodes, which must receive nothing from it. */
import { EtcdClient } from "@effect-raft/etcd"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { Admin, NodeHttp, NodeRaft } from "@effect-raft/node"
import { Authority, type Files, type Wanted } from "@effect-raft/test-certificates/Authority"
import { afterAll, describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Layer, Logger, type Scope } from "effect"
import { HttpClient } from "effect/http"
import { mkdtempSync, readFileSync, rmSync } from "node:fs"
import * as Net from "node:net"
import { tmpdir } from "node:os"
import * as Tls from "node:tls"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import { temporaryDirectory } from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import { openVault } from "./ports/Runner.ts"

const authority = new Authority()

const certificates = mkdtempSync(`${tmpdir()}/effect-raft-test-`)
afterAll(() => rmSync(certificates, { recursive: true }))

/** Signing is slow, so the tests share their certificates. */
const issue = (wanted: Wanted, by = authority) => by.issue(mkdtempSync(`${certificates}/`), wanted)

/** `received` is what the first connection has sent when it closes, or as soon as it matches `secret`. */
const listen = Effect.fnUntraced(function* (files: Files | undefined, secret: RegExp) {
  const received = yield* Deferred.make<string>()
  let text = ""
  const finish = () => Deferred.doneUnsafe(received, Effect.succeed(text))
  const record = (socket: Net.Socket) =>
    socket
      .on("error", finish)
      .on("close", finish)
      .on("data", (bytes: Buffer) => {
        text += bytes.toString("latin1")
        if (secret.test(text)) socket.destroy()
      })
  const pem = files && { cert: readFileSync(files.certFile), key: readFileSync(files.keyFile) }
  const server =
    pem === undefined
      ? Net.createServer(record)
      : Tls.createServer({ ...pem, ALPNProtocols: ["h2", "http/1.1"] }, record).on("tlsClientError", finish)
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () => Effect.sync(() => server.close())
  )
  const { port } = server.address() as Net.AddressInfo
  return { port, address: `127.0.0.1:${port}`, received: Deferred.await(received), soFar: () => text }
})

/** Unless it says otherwise, each certificate has the host and the node id that the client expects. */
const servers = {
  node: issue({ name: "n2", role: "node" }),
  "node of another host": issue({ name: "n2", role: "node", ip: "192.0.2.1" }),
  "node of another authority": issue({ name: "n2", role: "node" }, new Authority("another")),
  "expired node": issue({ name: "n2", role: "node", toMillis: -1000 }),
  operator: issue({ name: "n2", role: "operator" }),
  writer: issue({ name: "n2", role: "writer" }),
  reader: issue({ name: "n2", role: "reader" }),
  "no role": issue({ name: "n2" }),
  "no role, of another host": issue({ name: "wiki", ip: "192.0.2.1" })
}

interface Client {
  readonly name: string
  readonly role?: string
  readonly trusts: ReadonlyArray<keyof typeof servers>
  /** What the other servers must not receive. Default: any byte. */
  readonly secret?: RegExp
  readonly run: (
    server: { address: string; port: number },
    tls: Files
  ) => Effect.Effect<unknown, Error, Scope.Scope>
}

const anyByte = /./s
const overHttps = ["node", "no role"] as const
const nodes = ["node", "node of another host"] as const

const command = (args: ReadonlyArray<string>, tls?: Files) => {
  const flags =
    tls === undefined ? [] : ["--tls-cert", tls.certFile, "--tls-key", tls.keyFile, "--tls-ca", tls.caFile]
  return Effect.map(InProcess.run([...args, "--user", "root:secret", ...flags]), ({ code }) => code)
}

const native: Client["run"] = ({ address }, tls) => {
  const options = {
    endpoints: [address],
    tls,
    user: { name: "root", password: "secret" },
    ...LongTimeouts.client
  }
  return Effect.provide(
    KvMachine.use((kv) => kv.Revision()),
    NodeRaft.layerClient(KvMachine, options)
  )
}

const trustInSystem = Effect.acquireRelease(
  Effect.sync(() => {
    const before = Tls.getCACertificates()
    Tls.setDefaultCACertificates([authority.pem])
    return before
  }),
  (before) => Effect.sync(() => Tls.setDefaultCACertificates(before))
)

const clients: ReadonlyArray<Client> = [
  { name: "the native client", trusts: [...nodes, "no role"], run: native },
  { name: "the native client without a role", role: "none", trusts: [...nodes, "no role"], run: native },
  {
    name: "Admin",
    trusts: overHttps,
    run: ({ address }, tls) =>
      Effect.provide(
        Effect.flatMap(Admin.make({ endpoints: [`https://${address}`] }), ({ status }) => status),
        NodeHttp.layerClient(tls)
      )
  },
  {
    name: "a node's HTTP client",
    role: "node",
    trusts: overHttps,
    run: ({ address }, tls) =>
      NodeHttp.Server.use(({ client }) => Effect.provide(HttpClient.get(`https://${address}`), client)).pipe(
        Effect.provide(NodeHttp.layerServer({ listen: "127.0.0.1:0", tls }))
      )
  },
  {
    name: "a node's etcd client",
    role: "node",
    trusts: overHttps,
    run: ({ address }, tls) =>
      Effect.flatMap(EtcdClient.make({ endpoint: address, tls }), (etcd) => etcd.call("Status", {}))
  },
  {
    name: "effect-raft put",
    trusts: overHttps,
    run: ({ address }, tls) =>
      command(["put", "k", "v", "-e", `https://${address}`, ...LongTimeouts.clientFlags], tls)
  },
  {
    name: "the command without a certificate",
    trusts: overHttps,
    run: ({ address }) =>
      Effect.andThen(
        trustInSystem,
        command(["member", "remove", "n3", "-e", `https://${address}`, ...LongTimeouts.clientFlags])
      )
  },
  {
    name: "effect-raft import",
    trusts: overHttps,
    run: ({ address }, tls) => command(["import", "--from-etcd", `https://${address}`], tls)
  },
  {
    name: "a peer",
    role: "node",
    trusts: nodes,
    // It tells the other end why it refuses. Its hello, which precedes all messages, has the cluster's name.
    secret: /secret/,
    run: Effect.fnUntraced(function* ({ address }, tls) {
      const members = { n1: `127.0.0.1:${yield* Ports.reserve((base) => [base])}`, n2: address }
      const directory = yield* temporaryDirectory
      yield* Layer.build(
        NodeRaft.layer(KvMachine, { nodeId: "n1", clusterName: "secret", members, directory, tls })
      )
    })
  },
  {
    name: "a caller of entities",
    trusts: [...nodes, "operator", "writer"],
    run: ({ port }, tls) => openVault(port, tls)
  },
  {
    name: "a caller of entities without a role",
    role: "none",
    trusts: [...nodes, "operator", "writer", "no role"],
    run: ({ port }, tls) => openVault(port, tls)
  }
]

describe.each(clients)("$name", ({ role = "operator", run, secret = anyByte, trusts }) => {
  const own = issue({ name: "n1", role })
  for (const [name, certificate] of Object.entries(servers)) {
    const isTrusted = trusts.some((trusted) => trusted === name)
    it.live(`${isTrusted ? "talks" : "sends nothing"} to a server with the certificate: ${name}`, () =>
      Effect.gen(function* () {
        const server = yield* listen(certificate, secret)
        // The server never answers, so the client's result does not matter.
        yield* Effect.forkScoped(run(server, own))
        expect(secret.test(yield* server.received)).toBe(isTrusted)
      }).pipe(Effect.provide(Logger.layer([])))
    )
  }
})

it.live.each([
  ["http", "use https: instead of http:"],
  ["https", "has the role reader"]
] as const)("a request to a false server over %s fails as not sent, and says why", ([scheme, reason]) =>
  Effect.gen(function* () {
    const server = yield* listen(scheme === "http" ? undefined : servers.reader, anyByte)
    const error = yield* Admin.makeNode(`${scheme}://${server.address}`).pipe(
      Effect.flatMap((node) =>
        node.request((api) => api.node.status({}), LongTimeouts.client.timeout, { preflight: false })
      ),
      Effect.provide(NodeHttp.layerClient(servers.operator)),
      Effect.flip
    )
    expect(error).toMatchObject({ kind: "NotSent" })
    expect(error.message).toContain(reason)
    expect(server.soFar()).toBe("")
  })
)
