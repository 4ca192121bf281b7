/**
 * Gives a test file a namespace of its own in the Kubernetes cluster that KUBE_CONTEXT names, and runs shell
 * scripts whose `kubectl` and `helm` work in that namespace. `Suite.ts` calls `create` before the file's
 * tests, and `remove` after them.
 */
import { cpSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { delimiter, dirname, join } from "node:path"
import * as Effect from "effect/Effect"
import * as Programs from "../interop/Programs.ts"
import * as Command from "../support/Command.ts"

/** The context in the user's kubeconfig. If it is not set, the tests are skipped. */
export const context = process.env["KUBE_CONTEXT"]
export const name = process.env["KUBE_NAMESPACE"] ?? `effect-raft-test-${Date.now()}`

/** Reads an environment variable that the tests cannot do without. */
export const requireVariable = (key: string): string => {
  const value = process.env[key]
  if (value === undefined) throw new Error(`Set ${key}. tests/kubernetes/README.md lists the variables`)
  return value
}

/**
 * The working directory of all scripts, which `create` makes. Like a project that `effect-raft init` has
 * written, it has the folder `chart`. It also has a kubeconfig with only the tests' context, so that choosing
 * the namespace does not change the user's own kubeconfig.
 */
let directory = ""

/** The path of a file in the scripts' working directory. */
export const pathOf = (file: string) => join(directory, file)

const startBash = (script: string, env: Readonly<Record<string, string>>) => {
  const programDirectories = ["helm", "kubectl"].map((program) => dirname(Programs.find(program)))
  const PATH = [...programDirectories, process.env["PATH"]].join(delimiter)
  return Command.startProgram("bash", ["-euo", "pipefail", "-c", `cd "$WORK"\n${script}`], {
    ...env,
    PATH,
    WORK: directory
  })
}

/**
 * Waits until the script's process has ended. Returns its standard output, or fails with all that it printed.
 */
const awaitOutput = (script: string) =>
  Effect.fnUntraced(function* ({ ended, stderr, stdout }: Command.Running) {
    const code = yield* ended
    return code === 0
      ? stdout()
      : yield* Effect.fail(`${script}\nexited with ${code}: ${stdout()}${stderr()}`)
  })

/** Starts a script without waiting for its end. It is killed when the Scope closes. */
export const start = (script: string) =>
  Effect.suspend(() => startBash(script, { KUBECONFIG: pathOf("kubeconfig") }))

/** Runs lines of bash up to the first that fails. Returns their standard output. */
export const sh = (script: string) => Effect.scoped(Effect.flatMap(start(script), awaitOutput(script)))

/**
 * Creates the working directory and the namespace, which admits only pods that meet Kubernetes' strictest
 * security standard. Fails if the namespace exists, so that `remove` never deletes somebody else's.
 */
export const create = Effect.gen(function* () {
  directory = mkdtempSync(join(tmpdir(), "effect-raft-kubernetes-"))
  cpSync(`${Command.root}/deploy/kubernetes`, pathOf("chart"), { recursive: true })
  // This is the only script that reads the user's kubeconfig.
  const copyKubeconfig = 'kubectl config view --minify --flatten --context "$KUBE_CONTEXT" >kubeconfig'
  yield* Effect.scoped(Effect.flatMap(startBash(copyKubeconfig, {}), awaitOutput(copyKubeconfig)))
  yield* sh(`kubectl create namespace ${name}
    kubectl config set-context --current --namespace ${name}
    kubectl label namespace ${name} pod-security.kubernetes.io/enforce=restricted`)
})

/**
 * Deletes the namespace and the working directory. It waits until the namespace is gone, because with
 * KUBE_NAMESPACE the next test file creates one with the same name.
 */
export const remove = Effect.andThen(
  sh(`kubectl delete namespace ${name}`),
  Effect.sync(() => rmSync(directory, { recursive: true }))
)
