/**
 * Starts the real API server of Kubernetes, `kube-apiserver`, and gives a test `kubectl` for it. No
 * controllers or kubelets are started, so the server validates and stores objects, but runs no pods.
 */
import * as Effect from "effect/Effect"
import { generateKeyPairSync, randomUUID } from "node:crypto"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Programs from "./Programs.ts"
import { eventually } from "./Programs.ts"

/**
 * Starts the server, and waits until it is ready. It is killed when the Scope closes. `etcdEndpoints` are the
 * URLs at which it stores its objects, separated by commas. They may belong to real etcd or to our key-value
 * store.
 */
export const start = Effect.fnUntraced(function* (etcdEndpoints: string) {
  const directory = yield* Command.temporaryDirectory
  /** Writes a file into the temporary directory, and returns its path. */
  const writeFile = (name: string, content: string | Buffer) => {
    writeFileSync(join(directory, name), content)
    return join(directory, name)
  }

  // Start the server. It has one user, an administrator who logs in with a token.
  const port = yield* Ports.reserve((base) => [base])
  const token = randomUUID()
  // The columns are the token, the user's name, the user's id, and the group.
  const tokenFile = writeFile("tokens", `${token},admin,1,system:masters`)
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" })
  const serviceAccountKeyFile = writeFile("key", privateKey.export({ type: "sec1", format: "pem" }))
  yield* Programs.start("kube-apiserver", [
    `--etcd-servers=${etcdEndpoints}`,
    // These times are much shorter than the defaults, so that a test sees compactions and expired events.
    "--etcd-compaction-interval=15s",
    "--event-ttl=2s",
    "--lease-reuse-duration-seconds=1",
    "--bind-address=127.0.0.1",
    "--advertise-address=127.0.0.1",
    `--secure-port=${port}`,
    `--cert-dir=${directory}`,
    // Kubernetes refuses to publish a loopback address as the endpoint of its own Service.
    "--endpoint-reconciler-type=none",
    "--service-cluster-ip-range=10.0.0.0/24",
    "--authorization-mode=RBAC",
    `--token-auth-file=${tokenFile}`,
    `--service-account-key-file=${serviceAccountKeyFile}`,
    `--service-account-signing-key-file=${serviceAccountKeyFile}`,
    "--service-account-issuer=https://localhost"
  ])

  // Configure kubectl. It trusts `apiserver.crt`, the certificate that the server creates in `--cert-dir`.
  const cluster = { server: `https://127.0.0.1:${port}`, "certificate-authority": "apiserver.crt" }
  const config = JSON.stringify({
    clusters: [{ name: "test", cluster }],
    users: [{ name: "admin", user: { token } }],
    contexts: [{ name: "test", context: { cluster: "test", user: "admin" } }],
    "current-context": "test"
  })
  const kubeconfig = `--kubeconfig=${writeFile("kubeconfig", config)}`
  const argsOf = (line: string) => [kubeconfig, `--cache-dir=${directory}/cache`, ...line.split(" ")]
  const kubectl = (line: string, input?: object | string) =>
    Programs.run("kubectl", argsOf(line), typeof input === "string" ? input : JSON.stringify(input))

  yield* eventually(kubectl("get --raw /readyz"))
  return {
    /** The flag `--kubeconfig=FILE`, with which another program connects as the administrator. */
    kubeconfig,
    /**
     * Runs kubectl to its end, and returns its output. `line` has the arguments, separated by spaces. `input`
     * is its standard input; an object is sent as JSON.
     */
    kubectl,
    /** Starts kubectl without waiting for its end, for example for a watch. */
    startKubectl: (line: string) => Programs.start("kubectl", argsOf(line)),
    /** Runs `kubectl get`, and returns the names of the objects. It drops the kind from each `kind/name`. */
    names: (line: string) =>
      Effect.map(kubectl(`get ${line} -o name`), (text) => Array.from(text.match(/(?<=\/).+/g) ?? []))
  }
})
