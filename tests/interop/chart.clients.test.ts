/** The Helm chart, as far as it can be tested without a kubelet. tests/kubernetes has the rest. */
import { cpSync, readFileSync, writeFileSync } from "node:fs"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as ApiServer from "./ApiServer.ts"
import * as Programs from "./Programs.ts"

const chart = `${Command.root}/deploy/kubernetes`
const required = "image=registry.example/shop:1,archive=s3://backups/shop"

const render = (values: string, release = "shop") =>
  Programs.run("helm", ["template", release, chart, "--set", required, "--set", values])

/** kubectl turns YAML into JSON, and needs no server for that. */
const parse = Effect.fnUntraced(function* (manifests: string) {
  const file = `${yield* Command.temporaryDirectory}/manifests.yaml`
  writeFileSync(file, manifests)
  const output = '--output=jsonpath={@}{"\\n"}'
  const lines = yield* Programs.run("kubectl", ["annotate", "--local", "--filename", file, "none-", output])
  return lines
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Manifest)
})

/** The fields that the tests read, of whichever kind has them. */
interface Manifest {
  readonly kind: string
  readonly metadata: { readonly name: string; readonly labels: Record<string, string> }
  readonly spec: {
    readonly template: Manifest
    readonly containers: readonly [{ env: ReadonlyArray<{ name: string; value?: string }> }]
    readonly selector: { matchLabels: Record<string, string> }
    readonly endpoints: readonly [{ port: string }]
    readonly ports: ReadonlyArray<object>
  }
}

const findPod = (objects: ReadonlyArray<Manifest>) =>
  objects.find(({ kind }) => kind === "StatefulSet")!.spec.template

const renderEnv = Effect.fnUntraced(function* (values: string) {
  const env = findPod(yield* parse(yield* render(values))).spec.containers[0].env
  return Object.fromEntries(env.map(({ name, value = "" }) => [name, value.replaceAll("$(POD)", "shop-0")]))
})

const findExample = (text: string) =>
  readFileSync(`${Command.root}/docs/guides/operate/kubernetes.md`, "utf8")
    .match(/(?<=```yaml\n)[^`]*/g)!
    .find((block) => block.includes(text))!

const variants = [
  "store=true,args={--quota=100},options.http.allowedHosts={db},listenHost=[::]",
  "webPort=3000,secret=shop,replicas=7,options.config.electionTimeout=3000,env.A=b,cpu=2",
  `maintenance=true,restore=a_b_${"0".repeat(32)}@2026-03-01T14:30:00+01:00`,
  "storage.className=ssd,tlsSecret=mine,fullnameOverride=shop3,podTemplate.spec.nodeSelector.disk=ssd," +
    "podTemplate.spec.securityContext.runAsUser=,serviceAccountAnnotations.role=archiver,gracePeriodSeconds=3600000"
]

Command.scenario("it passes helm lint and strict validation, and applying it again changes nothing", () =>
  Effect.gen(function* () {
    const { kubectl } = yield* ApiServer.start(yield* Programs.startEtcd)
    yield* Programs.eventually(kubectl("label namespace default pod-security.kubernetes.io/warn=restricted"))
    for (const [at, values] of variants.entries()) {
      yield* Programs.run("helm", ["lint", "--strict", chart, "--set", required, "--set", values])
      const manifests = yield* render(values, `shop${at}`)
      expect(yield* render(values, `shop${at}`)).toBe(manifests)
      const apply = "apply --server-side --validate=strict --warnings-as-errors --filename -"
      expect(yield* kubectl(apply, manifests)).toContain(`statefulset.apps/shop${at}`)
      expect(yield* kubectl("diff --server-side --filename -", manifests)).toBe("")
    }
  })
)

Command.scenario("scaling does not change the pods", () =>
  Effect.gen(function* () {
    const podsOf = (manifests: string) => /^ {2}template:[^]*volumeClaimTemplates/m.exec(manifests)![0]
    const changed = yield* render("store=true,replicas=5")
    expect(podsOf(changed)).toBe(podsOf(yield* render("store=true")))
  })
)

Command.scenario("the store's quota follows from its memory, unless args has one", () =>
  Effect.gen(function* () {
    const quotasOf = (values: string) => Effect.map(render(values), (text) => text.match(/--quota=\d+/g))
    expect(yield* quotasOf("store=true,memory=1112Mi")).toEqual(["--quota=200"])
    expect(yield* quotasOf("store=true,memory=32Gi")).toEqual(["--quota=2048"])
    expect(yield* quotasOf("store=true,args={--quota=7}")).toEqual(["--quota=7"])
  })
)

Command.scenario("a node accepts RAFT_OPTIONS, in which only the store gets timeouts from the chart", () =>
  Effect.gen(function* () {
    for (const store of [true, false]) {
      const env = yield* renderEnv(
        `store=${store},options.config.requestTimeout=9000,options.http.allowedHosts={db},options.preferredLeader={shop-2,shop-0}`
      )
      const options = yield* NodeRaft.optionsFromEnv().parse(ConfigProvider.fromEnv({ env }))
      expect(options).toMatchObject({
        members: { "shop-2": "shop-2.shop:7001" },
        preferredLeader: ["shop-2", "shop-0"],
        autopilot: { maxStopDelay: 270_000 },
        http: { allowedHosts: ["shop-http", "shop-http.default.svc", "db"] }
      })
      expect(options.config).toEqual({ requestTimeout: 9000, ...(store && { electionTimeout: "2 seconds" }) })
    }
  })
)

Command.scenario("the pods get restore only if it is set", () =>
  Effect.gen(function* () {
    const history = `a_b_${"0".repeat(32)}`
    expect(yield* render("store=true")).not.toMatch(/restore/i)
    expect(yield* render(`store=true,restore=${history}`)).toContain("--restore=$(RESTORE)")
    expect(yield* renderEnv(`restore=${history}`)).toMatchObject({ RESTORE: history })
  })
)

Command.scenario("one value moves the node and its web server to IPv6", () =>
  Effect.gen(function* () {
    const env = yield* renderEnv("webPort=3000,listenHost=[::]")
    expect(env["LISTEN_HOST"]).toBe("::")
    expect(env["RAFT_OPTIONS"]!.match(/"\[::\]:7\d01"/g)).toHaveLength(3)
  })
)

Command.scenario("the guide's podTemplate adds to the pod and removes its user, also in a dependency", () =>
  Effect.gen(function* () {
    const parent = yield* Command.temporaryDirectory
    const values = `${findExample("podTemplate:")}      - { name: sidecar, image: "sidecar:1" }
image: shop:1\narchive: s3://backups/shop\nwebPort: 3000\nenabled: true\nfullnameOverride: db`
    const dependencies = [{ name: "effect-raft", version: "*", condition: "effect-raft.enabled" }]
    cpSync(chart, `${parent}/charts/effect-raft`, { recursive: true })
    writeFileSync(
      `${parent}/Chart.yaml`,
      JSON.stringify({ apiVersion: "v2", name: "parent", version: "1.0.0", dependencies })
    )
    writeFileSync(`${parent}/values.yaml`, `effect-raft:\n${values.replaceAll(/^/gm, "  ")}`)
    writeFileSync(`${parent}/own.yaml`, values)
    for (const source of [[chart, "--values", `${parent}/own.yaml`], [parent]]) {
      const manifests = yield* Programs.run("helm", ["template", "platform", ...source])
      expect(manifests).not.toMatch(/runAsUser|runAsGroup|fsGroup:|(?<!instance: "?)platform/)
      const objects = yield* parse(manifests)
      for (const { metadata } of [...objects, findPod(objects)])
        expect(metadata.labels).toMatchObject({
          raft: "db",
          "app.kubernetes.io/name": "effect-raft",
          "app.kubernetes.io/instance": "platform"
        })
      const volumes = [{ name: "tls" }, { name: "tmp" }, { name: "prices" }]
      expect(findPod(objects)).toMatchObject({
        metadata: { labels: { team: "sales" }, annotations: { "example.com/owner": "sales" } },
        spec: {
          priorityClassName: "databases",
          securityContext: { runAsNonRoot: true },
          volumes,
          containers: [{ image: "shop:1", volumeMounts: [{ name: "data" }, ...volumes] }, { name: "sidecar" }]
        }
      })
    }
  })
)

Command.scenario(
  "podTemplate changes a volume of the chart, but an empty key drops nothing, and maintenance wins",
  () =>
    Effect.gen(function* () {
      const tmp = { name: "tmp", emptyDir: { sizeLimit: "1Gi" } }
      const node = {
        name: "node",
        command: ["wrapper"],
        startupProbe: { failureThreshold: 500 },
        volumeMounts: null
      }
      const spec = JSON.stringify({ volumes: [tmp], containers: [node] })
      const flags = [`--set=${required},maintenance=true`, `--set-json=podTemplate.spec=${spec}`]
      const manifests = yield* Programs.run("helm", ["template", "shop", chart, ...flags])
      expect(manifests).not.toContain("Probe")
      expect(manifests).toContain("mountPath: /data")
      expect(findPod(yield* parse(manifests)).spec).toMatchObject({
        volumes: [{ name: "tls" }, tmp],
        containers: [{ command: ["sleep", "infinity"] }]
      })
    })
)

Command.scenario("the guide's ServiceMonitor selects the admin port of one Service", () =>
  Effect.gen(function* () {
    const [monitor] = yield* parse(findExample("ServiceMonitor"))
    const wanted = Object.entries(monitor!.spec.selector.matchLabels)
    const services = (yield* parse(yield* render("store=true"))).filter(
      ({ kind, metadata }) =>
        kind === "Service" && wanted.every(([key, value]) => metadata.labels[key] === value)
    )
    expect(services).toMatchObject([{ spec: { publishNotReadyAddresses: true } }])
    expect(services[0]!.spec.ports).toContainEqual({ name: monitor!.spec.endpoints[0].port, port: 7101 })
  })
)

Command.scenario("a wrong value is refused, with its name and what is expected", () =>
  Effect.gen(function* () {
    const mistakes = {
      "replicas=2": /replicas.*got 2, want 3/,
      "replica=5": /'replica' not allowed/,
      "memory=2G": /memory.*Mi\|Gi/,
      "gracePeriodSeconds=30": /gracePeriodSeconds.*want 60/,
      "image=": /image is "". Expected NAME:TAG/,
      "image=registry.example:5000/shop": /Expected NAME:TAG/,
      "image=shop:latest": /a tag that never changes/,
      "archive=s3://BUCKET/shop": /the name of your bucket/,
      "restore=latest": /a name from `effect-raft archive list`/,
      [`restore=a_b_${"0".repeat(32)}@2026-03-01T14:30`]: /a time with its zone/,
      "webPort=80": /from 1024 on/,
      "store=true,webPort=3000": /is for an application/,
      "store=true,memory=512Mi": /three times the size/,
      "options.join=true": /options.join is set by the chart/,
      "options.http=0.0.0.0:9": /options.http has an address/,
      "options.clients.listen=0.0.0.0:9": /options.clients has an address/,
      "store=true,args={--archive=s3://other}": /args has --archive, which is set by the chart/,
      "store=true,args={--allowed-host=db}": /args has --allowed-host/,
      "maintenance=null": /missing property 'maintenance'/,
      "podTemplate.tolerations[0].operator=Exists": /'tolerations' not allowed/,
      "podTemplate.spec.containers[0].tty=true": /missing property 'name'/,
      "podTemplate.spec.containers[0].name=node,podTemplate.spec.containers[0].env[0].name=ARCHIVE":
        /variable ARCHIVE, which is already set/,
      "fullnameOverride=my.shop": /lowercase letters, digits and dashes/,
      "env.RESTORE=x": /env.RESTORE is set by the chart/
    }
    for (const [values, message] of Object.entries(mistakes))
      expect(yield* Effect.flip(render(values)), values).toMatch(message)
    expect(yield* Effect.flip(render("store=true", "my.shop"))).toContain(
      "lowercase letters, digits and dashes"
    )
  })
)
