/** What the test files share: a namespace, and in it a release of the template and one of the store. */
import { writeFileSync } from "node:fs"
import { afterAll, beforeAll, describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Command from "../support/Command.ts"
import { blocksOf } from "../support/ShellBlocks.ts"
import * as Namespace from "./Namespace.ts"
import * as Release from "./Release.ts"

const { sh, variable } = Namespace

const applications = [
  { name: "shop", kind: "shop", images: "KUBE_SHOP_IMAGES", values: { webPort: 3000 } },
  { name: "db", kind: "store", images: "KUBE_STORE_IMAGES", values: { store: true } }
] as const

const make = ({ images, kind, name, values }: (typeof applications)[number]) => {
  const release = Release.make(name, kind)
  const prefix = `${Namespace.name}-${Date.now()}-${name}`
  const imageOf = (at: number) => variable(images).split(",")[at]!
  const archiveOf = (owner: string) => variable("KUBE_ARCHIVE").replace(/(?=\?|$)/, `/${prefix}/${owner}`)

  /** The one block of a page that has this text, with the names of this release and of its bucket. */
  const findBlock = (page: "kubernetes" | "runbook", text: string) => {
    const blocks = blocksOf(`docs/guides/operate/${page}.md`).filter(({ code }) => code.includes(text))
    expect(blocks, text).toHaveLength(1)
    return blocks[0]!.code
      .replaceAll("shop", name)
      .replaceAll(/s3:\/\/backups\/(\w+)/g, (_, owner: string) => archiveOf(owner))
  }

  const install = Effect.gen(function* () {
    const small = { cpu: "50m", memory: "1Gi", storage: { size: "2Gi" } }
    const all = { ...values, ...small, image: imageOf(0), archive: archiveOf(name), secret: name }
    writeFileSync(Namespace.pathOf("values.yaml"), JSON.stringify(all))
    yield* sh(`(env | grep ^AWS_ || true) >${name}.env\n${findBlock("kubernetes", "helm install")}`)
    yield* release.awaitHealthy()
    yield* release.startWriter(imageOf(0))
  })

  const test = <E>(title: string, body: () => Effect.gen.Return<void, E, Scope.Scope>) =>
    Command.scenario(title, () => Effect.onError(Effect.gen(body), () => release.describe), 900_000)

  return { findBlock, imageOf, install, kind, name, release, test }
}

export const forEachApplication = (define: (application: ReturnType<typeof make>) => void) =>
  describe.skipIf(Namespace.context === undefined)("on the cluster that KUBE_CONTEXT names", () => {
    let isCreated = false
    beforeAll(() => Effect.runPromise(Effect.map(Namespace.create, () => void (isCreated = true))))
    afterAll(() => (isCreated ? Effect.runPromise(Namespace.remove) : undefined))
    describe.each(applications)("the $kind", (application) => {
      define(make(application))
    })
  })
