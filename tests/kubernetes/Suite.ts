/**
 * The frame of both test files. `forEachApplication` creates a namespace, and defines a file's tests twice in
 * it: for the shop, which is the project template, and for the key-value store. Each application gets one
 * Helm release, which all its tests share. README.md lists the environment variables.
 */
import { readFileSync, writeFileSync } from "node:fs"
import { afterAll, beforeAll, describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { shellBlocks } from "../../tools/check/markdown/shellBlocks.ts"
import * as Command from "../support/Command.ts"
import { blocksOf } from "../support/ShellBlocks.ts"
import * as Namespace from "./Namespace.ts"
import * as Release from "./Release.ts"

const { sh, requireVariable } = Namespace

/**
 * `name` is that of the Helm release, and `values` are the chart's values that select the application.
 * `imagesVariable` is the environment variable that lists its two images.
 */
const applications = [
  { name: "shop", kind: "shop", imagesVariable: "KUBE_SHOP_IMAGES", values: { webPort: 3000 } },
  { name: "db", kind: "store", imagesVariable: "KUBE_STORE_IMAGES", values: { store: true } }
] as const

/** Returns what the tests of one application need. */
const make = ({ imagesVariable, kind, name, values }: (typeof applications)[number]) => {
  const release = Release.make(name, kind)

  /** The image with which the release is installed, or the one to which a test upgrades it. */
  const imageOf = (which: "first" | "second") =>
    requireVariable(imagesVariable).split(",")[which === "first" ? 0 : 1]!

  // The tests never clean up the bucket, so each run needs a prefix of its own.
  const runPrefix = `${Namespace.name}-${Date.now()}-${name}`
  /** The URL of a release's archive. The added path goes before the query, if KUBE_ARCHIVE has one. */
  const archiveOf = (releaseName: string) =>
    requireVariable("KUBE_ARCHIVE").replace(/(?=\?|$)/, `/${runPrefix}/${releaseName}`)

  /**
   * The guides are written for the release `shop` and the bucket `backups`. This puts this release's name and
   * archive in their place.
   */
  const adaptToRelease = (code: string) =>
    code
      .replaceAll("shop", name)
      .replaceAll(/s3:\/\/backups\/(\w+)/g, (_, releaseName: string) => archiveOf(releaseName))

  /** Returns the one shell block of the guide "Deploy to Kubernetes" that contains `text`. */
  const findBlock = (text: string) => {
    const blocks = blocksOf("docs/guides/operate/kubernetes.md").filter(({ code }) => code.includes(text))
    expect(blocks, text).toHaveLength(1)
    return adaptToRelease(blocks[0]!.code)
  }

  /**
   * Returns the shell blocks of the runbook's section with this heading. `steps` gives each block a name, in
   * the order of the page. It must name them all, so that a new block can't go unnoticed.
   */
  const readProcedure = <const Step extends string>(heading: string, steps: ReadonlyArray<Step>) => {
    const runbook = readFileSync(`${Command.root}/docs/guides/operate/runbook.md`, "utf8")
    const section = runbook.split(/^## /m).find((text) => text.startsWith(`${heading}\n`))
    const blocks = shellBlocks(section ?? "")
    expect(blocks, `the shell blocks of "${heading}"`).toHaveLength(steps.length)
    const entries = steps.map((step, index) => [step, adaptToRelease(blocks[index]!.code)])
    return Object.fromEntries(entries) as Record<Step, string>
  }

  /**
   * Installs the release with the guide's commands, waits until it is healthy, and creates the writer's pod.
   */
  const install = Effect.gen(function* () {
    const smallResources = { cpu: "50m", memory: "1Gi", storage: { size: "2Gi" } }
    const allValues = {
      ...values,
      ...smallResources,
      image: imageOf("first"),
      archive: archiveOf(name),
      secret: name
    }
    writeFileSync(Namespace.pathOf("values.yaml"), JSON.stringify(allValues))
    // The applications share the working directory, and the script would refuse the previous one's CA.
    yield* sh("rm -f ca.key ca.crt")
    // The guide's commands expect the bucket's credentials in this file.
    yield* sh(`(env | grep ^AWS_ || true) >${name}.env\n${findBlock("helm install")}`)
    yield* release.awaitHealthy()
    yield* release.startWriter(imageOf("first"))
  })

  /** Declares a test that may take 15 minutes. If it fails, it prints the state and the logs of the pods. */
  const test = <E>(title: string, body: () => Effect.gen.Return<void, E, Scope.Scope>) =>
    Command.scenario(title, () => Effect.onError(Effect.gen(body), () => release.recordDiagnostics), 900_000)

  return { findBlock, imageOf, install, kind, name, readProcedure, release, test }
}

/** Calls `define` for each application, to declare its tests. They are skipped unless KUBE_CONTEXT is set. */
export const forEachApplication = (define: (application: ReturnType<typeof make>) => void) =>
  describe.skipIf(Namespace.context === undefined)("on the cluster that KUBE_CONTEXT names", () => {
    // If the creation fails, the namespace may be somebody else's, and must not be removed.
    let isCreated = false
    beforeAll(async () => {
      await Effect.runPromise(Namespace.create)
      isCreated = true
    })
    afterAll(() => (isCreated ? Effect.runPromise(Namespace.remove) : undefined))
    describe.each(applications)("the $kind", (application) => {
      define(make(application))
    })
  })
