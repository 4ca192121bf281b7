/**
 * A namespace of its own in the Kubernetes cluster that KUBE_CONTEXT names, and a shell whose `kubectl` and
 * `helm` work in it.
 */
import { cpSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { delimiter, dirname, join } from "node:path"
import * as Effect from "effect/Effect"
import * as Programs from "../interop/Programs.ts"
import * as Command from "../support/Command.ts"

export const context = process.env["KUBE_CONTEXT"]
export const name = process.env["KUBE_NAMESPACE"] ?? `effect-raft-test-${Date.now()}`

export const variable = (key: string): string => {
  const value = process.env[key]
  if (value === undefined) throw new Error(`Set ${key}. tests/kubernetes/README.md lists the variables`)
  return value
}

/**
 * Like a project that `effect-raft init` has written, it has the folder `chart`. It also has a kubeconfig
 * with only that context.
 */
let directory = ""
export const pathOf = (file: string) => join(directory, file)

const startWith = (script: string, env: Readonly<Record<string, string>>) => {
  const programs = ["helm", "kubectl"].map((program) => dirname(Programs.find(program)))
  const PATH = [...programs, process.env["PATH"]].join(delimiter)
  return Command.startProgram("bash", ["-euo", "pipefail", "-c", `cd "$WORK"\n${script}`], {
    ...env,
    PATH,
    WORK: directory
  })
}

const toOutput = (script: string) =>
  Effect.fnUntraced(function* ({ ended, stderr, stdout }: Command.Running) {
    const code = yield* ended
    return code === 0
      ? stdout()
      : yield* Effect.fail(`${script}\nexited with ${code}: ${stdout()}${stderr()}`)
  })

export const start = (script: string) =>
  Effect.suspend(() => startWith(script, { KUBECONFIG: pathOf("kubeconfig") }))

/** Runs lines of bash up to the first that fails. Succeeds with their output. */
export const sh = (script: string) => Effect.scoped(Effect.flatMap(start(script), toOutput(script)))

/** Fails if the namespace exists, so that `remove` never deletes somebody else's. */
export const create = Effect.gen(function* () {
  directory = mkdtempSync(join(tmpdir(), "effect-raft-kubernetes-"))
  cpSync(`${Command.root}/deploy/kubernetes`, pathOf("chart"), { recursive: true })
  const copy = 'kubectl config view --minify --flatten --context "$KUBE_CONTEXT" >kubeconfig'
  yield* Effect.scoped(Effect.flatMap(startWith(copy, {}), toOutput(copy)))
  yield* sh(`kubectl create namespace ${name}
    kubectl config set-context --current --namespace ${name}
    kubectl label namespace ${name} pod-security.kubernetes.io/enforce=restricted`)
})

/** Waits until the namespace is gone, because the next test file creates it again. */
export const remove = Effect.andThen(
  sh(`kubectl delete namespace ${name}`),
  Effect.sync(() => rmSync(directory, { recursive: true }))
)
