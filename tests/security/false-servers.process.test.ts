/**
 * Tests which servers our clients trust. A client's first message may contain a password, so it must check
 * the server's certificate before it sends anything. It is not enough that the cluster's CA has signed that
 * certificate, because the CA also signs those of clients.
 *
 * Each kind of client connects to a fake server, once with each certificate of `serverCertificates`. The
 * clients and TLS are real. The fake server only records what it receives, and never answers.
 */
import { EtcdClient } from "@effect-raft/etcd"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { Admin, NodeHttp, NodeRaft } from "@effect-raft/node"
import { Authority, type Files, type CertificateOptions } from "@effect-raft/test-certificates/Authority"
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

const certificateDirectory = mkdtempSync(`${tmpdir()}/effect-raft-test-`)
afterAll(() => rmSync(certificateDirectory, { recursive: true }))

/** Issues a certificate for the whole file. Signing is slow, so the tests share their certificates. */
const issue = (wanted: CertificateOptions, issuer = authority) =>
  issuer.issue(mkdtempSync(`${certificateDirectory}/`), wanted)

/**
 * Starts a server that records what it receives, with TLS if it is given a certificate. `received` waits
 * until the first connection has ended, and returns what it has sent. The server ends a connection itself as
 * soon as that text matches `secret`.
 */
const startFakeServer = Effect.fnUntraced(function* (files: Files | undefined, secret: RegExp) {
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
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () => Effect.sync(() => server.close())
  )
  const { port } = server.address() as Net.AddressInfo
  return { port, address: `127.0.0.1:${port}`, received: Deferred.await(received), receivedSoFar: () => text }
})

/**
 * The certificates that the fake server presents. Unless its name says otherwise, each is valid, is signed by
 * the cluster's CA, and has the host (127.0.0.1) and the node id (n2) that the client expects.
 */
const serverCertificates = {
  node: issue({ name: "n2", role: "node" }),
  "node of another host": issue({ name: "n2", role: "node", ip: "192.0.2.1" }),
  "node of another CA": issue({ name: "n2", role: "node" }, new Authority("another")),
  "expired node": issue({ name: "n2", role: "node", toMillis: -1000 }),
  operator: issue({ name: "n2", role: "operator" }),
  writer: issue({ name: "n2", role: "writer" }),
  reader: issue({ name: "n2", role: "reader" }),
  "no role": issue({ name: "n2", role: null }),
  "no role, of another host": issue({ name: "wiki", role: null, ip: "192.0.2.1" })
}

/** A kind of client, and what is expected of it. */
interface Client {
  readonly name: string
  /** The role in its own certificate. Default: "operator". "none" is not a role, so it stands for no role. */
  readonly role?: string
  /** The certificates that it must accept from a server. It must refuse all others. */
  readonly trusts: ReadonlyArray<keyof typeof serverCertificates>
  /** What a trusted server must receive, and any other server must not. Default: any byte. */
  readonly secret?: RegExp
  /** Makes the client call the server. `tls` is the client's own certificate. */
  readonly run: (
    server: { address: string; port: number },
    tls: Files
  ) => Effect.Effect<unknown, Error, Scope.Scope>
}

const anyByte = /./s

/** Over HTTPS, the certificate must name the host, and have either the role `node` or no role. */
const trustedOverHttps = ["node", "no role"] as const

/** Our own protocols accept a certificate with the role `node`, whichever host it names. */
const anyNode = ["node", "node of another host"] as const

/** Runs the CLI in this process, with a password that a false server must not get. */
const runCli = (args: ReadonlyArray<string>, tls?: Files) => {
  const flags =
    tls === undefined ? [] : ["--tls-cert", tls.certFile, "--tls-key", tls.keyFile, "--tls-ca", tls.caFile]
  return Effect.map(InProcess.run([...args, "--user", "root:secret", ...flags]), ({ code }) => code)
}

const runNativeClient: Client["run"] = ({ address }, tls) => {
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

/** Makes the test's CA the default CA of this process, until the scope closes. */
const trustCaByDefault = Effect.acquireRelease(
  Effect.sync(() => {
    const before = Tls.getCACertificates()
    Tls.setDefaultCACertificates([authority.pem])
    return before
  }),
  (before) => Effect.sync(() => Tls.setDefaultCACertificates(before))
)

const clients: ReadonlyArray<Client> = [
  { name: "the native client", trusts: [...anyNode, "no role"], run: runNativeClient },
  {
    name: "the native client without a role",
    role: "none",
    trusts: [...anyNode, "no role"],
    run: runNativeClient
  },
  {
    name: "Admin",
    trusts: trustedOverHttps,
    run: ({ address }, tls) =>
      Effect.provide(
        Effect.flatMap(Admin.make({ endpoints: [`https://${address}`] }), ({ status }) => status),
        NodeHttp.layerClient(tls)
      )
  },
  {
    name: "a node's HTTP client",
    role: "node",
    trusts: trustedOverHttps,
    run: ({ address }, tls) =>
      NodeHttp.Server.use(({ client }) => Effect.provide(HttpClient.get(`https://${address}`), client)).pipe(
        Effect.provide(NodeHttp.layerServer({ listen: "127.0.0.1:0", tls }))
      )
  },
  {
    name: "a node's etcd client",
    role: "node",
    trusts: trustedOverHttps,
    run: ({ address }, tls) =>
      Effect.flatMap(EtcdClient.make({ endpoint: address, tls }), (etcd) => etcd.call("Status", {}))
  },
  {
    name: "effect-raft put",
    trusts: trustedOverHttps,
    run: ({ address }, tls) =>
      runCli(["put", "k", "v", "-e", `https://${address}`, ...LongTimeouts.clientFlags], tls)
  },
  {
    name: "the CLI without a certificate",
    trusts: trustedOverHttps,
    run: ({ address }) =>
      Effect.andThen(
        trustCaByDefault,
        runCli(["member", "remove", "n3", "-e", `https://${address}`, ...LongTimeouts.clientFlags])
      )
  },
  {
    name: "effect-raft import",
    trusts: trustedOverHttps,
    run: ({ address }, tls) => runCli(["import", "--from-etcd", `https://${address}`], tls)
  },
  {
    name: "a peer",
    role: "node",
    trusts: anyNode,
    // A node tells a refused peer why, so some bytes do arrive. It must not send its hello, which precedes
    // all Raft messages, and contains the cluster's name. That name is "secret" here.
    secret: /secret/,
    run: Effect.fnUntraced(function* ({ address }, tls) {
      const members = { n1: `127.0.0.1:${yield* Ports.reserve((base) => [base])}`, n2: address }
      const directory = yield* temporaryDirectory
      yield* Layer.build(
        NodeRaft.layer(KvMachine, { nodeId: "n1", clusterName: "secret", members, directory, tls })
      )
    })
  },
  // These two call an entity of Effect's cluster, and take the server for a workflow runner. A runner needs
  // at least the role `writer`, or may have no role if its caller has none either.
  {
    name: "a caller of entities",
    trusts: [...anyNode, "operator", "writer"],
    run: ({ port }, tls) => openVault(port, tls)
  },
  {
    name: "a caller of entities without a role",
    role: "none",
    trusts: [...anyNode, "operator", "writer", "no role"],
    run: ({ port }, tls) => openVault(port, tls)
  }
]

describe.each(clients)("$name", ({ role = "operator", run, secret = anyByte, trusts }) => {
  const clientCertificate = issue({ name: "n1", role })
  for (const [name, certificate] of Object.entries(serverCertificates)) {
    const isTrusted = trusts.some((trusted) => trusted === name)
    const expected = isTrusted ? "sends its first message to" : "withholds its first message from"
    it.live(`${expected} a server with the certificate "${name}"`, () =>
      Effect.gen(function* () {
        const server = yield* startFakeServer(certificate, secret)
        // The server never answers, so the client's result does not matter.
        yield* Effect.forkScoped(run(server, clientCertificate))
        expect(secret.test(yield* server.received)).toBe(isTrusted)
      }).pipe(Effect.provide(Logger.layer([])))
    )
  }
})

it.live.each([
  ["http", "use https: instead of http:"],
  ["https", "has the role reader"]
] as const)(
  "an admin request to an untrusted server over %s fails as not sent, and says why",
  ([scheme, reason]) =>
    Effect.gen(function* () {
      // The client has a certificate, so it must not use plain HTTP either.
      const server = yield* startFakeServer(
        scheme === "http" ? undefined : serverCertificates.reader,
        anyByte
      )
      const error = yield* Admin.makeNode(`${scheme}://${server.address}`).pipe(
        // The preflight is a harmless request that would go first. Without it, this request meets the server.
        Effect.flatMap((node) =>
          node.request((api) => api.node.status({}), LongTimeouts.client.timeout, { preflight: false })
        ),
        Effect.provide(NodeHttp.layerClient(serverCertificates.operator)),
        Effect.flip
      )
      expect(error).toMatchObject({ kind: "NotSent" })
      expect(error.message).toContain(reason)
      expect(server.receivedSoFar()).toBe("")
    })
)
