/** The API server of Kubernetes, without controllers or kubelets. */
import * as Effect from "effect/Effect"
import { generateKeyPairSync, randomUUID } from "node:crypto"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "../support/Command.ts"
import * as Programs from "./Programs.ts"
import { eventually } from "./Programs.ts"

/** `endpoints` are those of etcd's API. */
export const start = Effect.fnUntraced(function* (endpoints: string) {
  const directory = yield* Command.temporaryDirectory
  const write = (name: string, content: string | Buffer) => {
    writeFileSync(join(directory, name), content)
    return join(directory, name)
  }
  const port = yield* Ports.reserve((base) => [base])
  const token = randomUUID()
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" })
  const key = write("key", privateKey.export({ type: "sec1", format: "pem" }))
  yield* Programs.start("kube-apiserver", [
    `--etcd-servers=${endpoints}`,
    "--etcd-compaction-interval=15s",
    "--event-ttl=2s",
    "--lease-reuse-duration-seconds=1",
    "--bind-address=127.0.0.1",
    "--advertise-address=127.0.0.1",
    `--secure-port=${port}`,
    `--cert-dir=${directory}`,
    "--endpoint-reconciler-type=none",
    "--service-cluster-ip-range=10.0.0.0/24",
    "--authorization-mode=RBAC",
    `--token-auth-file=${write("tokens", `${token},admin,1,system:masters`)}`,
    `--service-account-key-file=${key}`,
    `--service-account-signing-key-file=${key}`,
    "--service-account-issuer=https://localhost"
  ])
  const cluster = { server: `https://127.0.0.1:${port}`, "certificate-authority": "apiserver.crt" }
  const config = JSON.stringify({
    clusters: [{ name: "test", cluster }],
    users: [{ name: "admin", user: { token } }],
    contexts: [{ name: "test", context: { cluster: "test", user: "admin" } }],
    "current-context": "test"
  })
  const kubeconfig = `--kubeconfig=${write("kubeconfig", config)}`
  const argsOf = (line: string) => [kubeconfig, `--cache-dir=${directory}/cache`, ...line.split(" ")]
  const kubectl = (line: string, input?: object | string) =>
    Programs.run("kubectl", argsOf(line), typeof input === "string" ? input : JSON.stringify(input))
  yield* eventually(kubectl("get --raw /readyz"))
  return {
    kubeconfig,
    kubectl,
    startKubectl: (line: string) => Programs.start("kubectl", argsOf(line)),
    names: (line: string) =>
      Effect.map(kubectl(`get ${line} -o name`), (text) => Array.from(text.match(/(?<=\/).+/g) ?? []))
  }
})
