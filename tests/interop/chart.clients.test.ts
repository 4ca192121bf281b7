/** The Helm chart, as far as it can be tested without a kubelet. tests/kubernetes has the rest. */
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

const variants = [
  "store=true,args={--quota=100},options.http.allowedHosts={db},listenHost=[::]",
  "webPort=3000,secret=shop,replicas=7,options.config.electionTimeout=3000,env.A=b,cpu=2",
  `maintenance=true,restore=a_b_${"0".repeat(32)}@2026-03-01T14:30:00+01:00`,
  "storage.className=ssd,tlsSecret=mine,imagePullSecrets[0].name=registry,nodeSelector.disk=ssd," +
    "tolerations[0].operator=Exists,serviceAccountAnnotations.role=archiver,gracePeriodSeconds=3600000"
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

Command.scenario("neither scaling nor a restore changes the pods", () =>
  Effect.gen(function* () {
    const podsOf = (manifests: string) => /^ {2}template:[^]*volumeClaimTemplates/m.exec(manifests)![0]
    const changed = yield* render(`store=true,replicas=5,restore=a_b_${"0".repeat(32)}`)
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

Command.scenario("the store and an application get the same RAFT_OPTIONS, which a node accepts", () =>
  Effect.gen(function* () {
    const variableOf = (store: boolean) =>
      Effect.map(
        render(`store=${store},options.config.leaseReads=true,options.http.allowedHosts={db}`),
        (text) =>
          String(JSON.parse(/RAFT_OPTIONS, value: (".*")/.exec(text)![1]!)).replaceAll("$(POD)", "shop-0")
      )
    const env = { RAFT_OPTIONS: yield* variableOf(true) }
    expect(yield* variableOf(false)).toBe(env.RAFT_OPTIONS)
    expect(yield* NodeRaft.optionsFromEnv().parse(ConfigProvider.fromEnv({ env }))).toMatchObject({
      members: { "shop-2": "shop-2.shop:7001" },
      autopilot: { maxStopDelay: 270_000 },
      config: { leaseReads: true },
      http: { allowedHosts: ["shop-http", "shop-http.default.svc", "db"] }
    })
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
      "restore=latest": /the name that the waiting pods log/,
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
      "env.RESTORE=x": /env.RESTORE is set by the chart/
    }
    for (const [values, message] of Object.entries(mistakes))
      expect(yield* Effect.flip(render(values)), values).toMatch(message)
    expect(yield* Effect.flip(render("store=true", "my.shop"))).toContain(
      "lowercase letters, digits and dashes"
    )
  })
)
