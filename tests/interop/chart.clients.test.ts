/**
 * Tests the Helm chart in `deploy/kubernetes`, as far as that is possible without running pods. Real Helm
 * renders the chart, and the tests read the manifests. One test also applies them to a real API server, and
 * runs the certificate script against that server. `tests/kubernetes` has the tests that need a whole
 * Kubernetes cluster.
 *
 * The chart runs either our key-value store (`store=true`) or a user's application. Its `values.yaml`
 * explains all values. "The guide" is docs/guides/operate/kubernetes.md.
 */
import { cpSync, readFileSync, writeFileSync } from "node:fs"
import { delimiter, dirname } from "node:path"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as ApiServer from "./ApiServer.ts"
import * as Programs from "./Programs.ts"
import { codeBlocks } from "../../tools/check/markdown/codeBlocks.ts"

const chart = `${Command.root}/deploy/kubernetes`
/** The two values that have no default, in the syntax of Helm's `--set`. */
const requiredValues = "image=registry.example/shop:1,archive=s3://backups/shop"

/**
 * A well-formed value for `restore`: the name of an archive history, which is all that one cluster has
 * archived.
 */
const historyName = `a_b_${"0".repeat(32)}`

/**
 * Renders the chart with the required values and these further ones. Returns YAML, or fails with Helm's
 * error.
 */
const render = (values: string, release = "shop") =>
  Programs.run("helm", ["template", release, chart, "--set", requiredValues, "--set", values])

/** Parses the documents of a YAML text. */
const parse = Effect.fnUntraced(function* (manifests: string) {
  const file = `${yield* Command.temporaryDirectory}/manifests.yaml`
  writeFileSync(file, manifests)
  // kubectl serves as the parser. It removes the annotation "none", which changes nothing, and prints each
  // object as one line of JSON. With `--local`, it needs no server.
  const output = '--output=jsonpath={@}{"\\n"}'
  const lines = yield* Programs.run("kubectl", ["annotate", "--local", "--filename", file, "none-", output])
  return lines
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line) as Manifest)
})

/** The fields of Kubernetes objects that the tests read. A real object has only those of its own kind. */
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

const findPodTemplate = (objects: ReadonlyArray<Manifest>) =>
  objects.find(({ kind }) => kind === "StatefulSet")!.spec.template

/**
 * Renders the chart, and returns the environment variables that the node's container would have in the pod
 * shop-0.
 */
const renderEnv = Effect.fnUntraced(function* (values: string) {
  const objects = yield* parse(yield* render(values))
  const { env } = findPodTemplate(objects).spec.containers[0]
  return Object.fromEntries(env.map(({ name, value = "" }) => [name, value.replaceAll("$(POD)", "shop-0")]))
})

/** The first YAML block of the guide that contains this text. */
const findGuideExample = (text: string) =>
  codeBlocks(readFileSync(`${Command.root}/docs/guides/operate/kubernetes.md`, "utf8"), "yaml").find(
    ({ code }) => code.includes(text)
  )!.code

/** Sets of values that together use most of the chart's features. */
const variants = [
  "store=true,args={--quota=100},options.http.allowedHosts={db},listenHost=[::]",
  "webPort=3000,secret=shop,replicas=7,options.config.electionTimeout=3000,env.A=b,cpu=2",
  `maintenance=true,restore=${historyName}@2026-03-01T14:30:00+01:00`,
  "storage.className=ssd,tlsSecret=mine,fullnameOverride=shop3,podTemplate.spec.nodeSelector.disk=ssd," +
    "podTemplate.spec.securityContext.runAsUser=,serviceAccountAnnotations.role=archiver,gracePeriodSeconds=3600000"
]

type Kubernetes = Effect.Success<ReturnType<typeof ApiServer.start>>

/** Each variant passes `helm lint` and the server's strict validation. Applying it again changes nothing. */
const checkVariants = Effect.fnUntraced(function* ({ kubectl }: Kubernetes) {
  // With this label, the server warns about a pod that violates the strictest Pod Security Standard.
  // `--warnings-as-errors` below turns that into a failure.
  yield* Programs.eventually(kubectl("label namespace default pod-security.kubernetes.io/warn=restricted"))
  for (const [index, values] of variants.entries()) {
    const release = `shop${index}`
    yield* Programs.run("helm", ["lint", "--strict", chart, "--set", requiredValues, "--set", values])
    const manifests = yield* render(values, release)
    // Rendering is deterministic.
    expect(yield* render(values, release)).toBe(manifests)
    const apply = "apply --server-side --validate=strict --warnings-as-errors --filename -"
    expect(yield* kubectl(apply, manifests)).toContain(`statefulset.apps/${release}`)
    expect(yield* kubectl("diff --server-side --filename -", manifests)).toBe("")
  }
})

/** make-certificate.sh gives a new release an existing CA only with --reuse-ca. */
const checkCertificateScript = Effect.fnUntraced(function* ({ kubeconfig, kubectl, names }: Kubernetes) {
  const env = {
    KUBECONFIG: kubeconfig.replace("--kubeconfig=", ""),
    PATH: [dirname(Programs.find("kubectl")), process.env["PATH"]].join(delimiter),
    // kubectl keeps its cache there.
    HOME: yield* Command.temporaryDirectory
  }
  /** Runs the script in a directory, with this namespace as kubectl's current one. */
  const runScript = Effect.fnUntraced(function* (directory: string, namespace: string, args: string) {
    yield* kubectl(`config set-context --current --namespace ${namespace}`)
    const script = `cd "${directory}" && bash "${chart}/make-certificate.sh" ${args}`
    const { ended, stderr } = yield* Command.startProgram("bash", ["-c", script], env)
    return { code: yield* ended, error: stderr() }
  })
  const readCa = (namespace: string, release: string) =>
    kubectl(`get secret ${release}-tls --namespace ${namespace} --output jsonpath={.data.ca\\.crt}`)
  const succeeded = { code: 0 }
  const refused = (text: string) => ({ code: 1, error: expect.stringContaining(text) as unknown })
  for (const namespace of ["production", "staging"]) yield* kubectl(`create namespace ${namespace}`)
  const project = yield* Command.temporaryDirectory
  const otherDirectory = yield* Command.temporaryDirectory

  // The first run creates the CA, and the second renews the certificate with it.
  expect(yield* runScript(project, "production", "shop")).toMatchObject(succeeded)
  const productionCa = yield* readCa("production", "shop")
  expect(yield* runScript(project, "production", "shop")).toMatchObject(succeeded)
  expect(yield* readCa("production", "shop")).toBe(productionCa)

  // Another namespace or another name makes a new release. Nor does the flag work without a CA to reuse.
  expect(yield* runScript(project, "production", "votes")).toEqual(refused("add --reuse-ca"))
  expect(yield* runScript(project, "staging", "shop")).toEqual(refused("add --reuse-ca"))
  expect(yield* runScript(otherDirectory, "staging", "shop --reuse-ca")).toEqual(refused("no ca.key"))
  expect(yield* runScript(project, "staging", "shop --reuse")).toMatchObject({ code: 2 })
  expect(yield* names("secrets --all-namespaces")).toEqual(["shop-tls"])

  // A new release gets its own CA in another directory, and the existing one with the flag.
  expect(yield* runScript(otherDirectory, "staging", "shop")).toMatchObject(succeeded)
  expect(yield* readCa("staging", "shop")).not.toBe(productionCa)
  expect(yield* runScript(project, "production", "votes --reuse-ca")).toMatchObject(succeeded)
  expect(yield* readCa("production", "votes")).toBe(productionCa)
})

// The two checks share a server, because it is slow to start.
Command.scenario("an API server accepts the chart, and make-certificate.sh reuses a CA only on request", () =>
  Effect.gen(function* () {
    const kubernetes = yield* ApiServer.start(yield* Programs.startEtcd)
    yield* checkVariants(kubernetes)
    yield* checkCertificateScript(kubernetes)
  })
)

Command.scenario(
  "changing the number of replicas leaves the pod template unchanged, so that no pod restarts",
  () =>
    Effect.gen(function* () {
      const podTemplateTextOf = (manifests: string) =>
        /^ {2}template:[^]*volumeClaimTemplates/m.exec(manifests)![0]
      const withFive = yield* render("store=true,replicas=5")
      const withDefault = yield* render("store=true")
      expect(podTemplateTextOf(withFive)).toBe(podTemplateTextOf(withDefault))
    })
)

Command.scenario("the key-value store's quota is computed from `memory`, unless `args` sets a quota", () =>
  Effect.gen(function* () {
    const quotasOf = (values: string) => Effect.map(render(values), (text) => text.match(/--quota=\d+/g))
    // The quota is a third of what is left after 512 MiB, here (1112 - 512) / 3, but at most 2048 MiB.
    expect(yield* quotasOf("store=true,memory=1112Mi")).toEqual(["--quota=200"])
    expect(yield* quotasOf("store=true,memory=32Gi")).toEqual(["--quota=2048"])
    expect(yield* quotasOf("store=true,args={--quota=7}")).toEqual(["--quota=7"])
  })
)

Command.scenario(
  "a node accepts the rendered RAFT_OPTIONS, in which the chart sets timeouts for the store but not for an application",
  () =>
    Effect.gen(function* () {
      for (const store of [true, false]) {
        const env = yield* renderEnv(
          `store=${store},options.config.requestTimeout=9000,options.http.allowedHosts={db},options.preferredLeader={shop-2,shop-0}`
        )
        const options = yield* NodeRaft.optionsFromEnv().parse(ConfigProvider.fromEnv({ env }))
        expect(options).toMatchObject({
          members: { "shop-2": "shop-2.shop:7001" },
          preferredLeader: ["shop-2", "shop-0"],
          // This is the default grace period of 300 seconds, less 30.
          autopilot: { maxStopDelay: 270_000 },
          http: { allowedHosts: ["shop-http", "shop-http.default.svc", "db"] }
        })
        // The user's `requestTimeout` replaces the one that the chart has for the store.
        expect(options.config).toEqual({
          requestTimeout: 9000,
          ...(store && { electionTimeout: "2 seconds" })
        })
      }
    })
)

Command.scenario("the pods are told to restore from the archive only if the value `restore` is set", () =>
  Effect.gen(function* () {
    expect(yield* render("store=true")).not.toMatch(/restore/i)
    expect(yield* render(`store=true,restore=${historyName}`)).toContain("--restore=$(RESTORE)")
    expect(yield* renderEnv(`restore=${historyName}`)).toMatchObject({ RESTORE: historyName })
  })
)

Command.scenario("`listenHost` makes the node and its web server listen on IPv6", () =>
  Effect.gen(function* () {
    const env = yield* renderEnv("webPort=3000,listenHost=[::]")
    expect(env["LISTEN_HOST"]).toBe("::")
    // The node listens for peers (7001), for HTTP (7101) and for native clients (7201).
    expect(env["RAFT_OPTIONS"]!.match(/"\[::\]:7\d01"/g)).toHaveLength(3)
  })
)

Command.scenario(
  "the guide's podTemplate adds to the pod and removes its user id, also if the chart is a dependency of another",
  () =>
    Effect.gen(function* () {
      const parent = yield* Command.temporaryDirectory
      // The guide's example ends in the list of containers, to which this appends a sidecar.
      const values = `${findGuideExample("podTemplate:")}      - { name: sidecar, image: "sidecar:1" }
image: shop:1\narchive: s3://backups/shop\nwebPort: 3000\nenabled: true\nfullnameOverride: db`

      // Build a parent chart that depends on ours, and passes these values on to it.
      const dependencies = [{ name: "effect-raft", version: "*", condition: "effect-raft.enabled" }]
      cpSync(chart, `${parent}/charts/effect-raft`, { recursive: true })
      writeFileSync(
        `${parent}/Chart.yaml`,
        JSON.stringify({ apiVersion: "v2", name: "parent", version: "1.0.0", dependencies })
      )
      writeFileSync(`${parent}/values.yaml`, `effect-raft:\n${values.replaceAll(/^/gm, "  ")}`)
      writeFileSync(`${parent}/own.yaml`, values)

      // Render our chart directly and through the parent, each time as the release "platform".
      const directly = [chart, "--values", `${parent}/own.yaml`]
      const asDependency = [parent]
      for (const chartArgs of [directly, asDependency]) {
        const manifests = yield* Programs.run("helm", ["template", "platform", ...chartArgs])
        expect(manifests).not.toMatch(/runAsUser|runAsGroup|fsGroup:/)
        // `fullnameOverride` replaces the release's name everywhere except in the label `instance`.
        expect(manifests).not.toMatch(/(?<!instance: "?)platform/)
        const objects = yield* parse(manifests)
        for (const { metadata } of [...objects, findPodTemplate(objects)])
          expect(metadata.labels).toMatchObject({
            raft: "db",
            "app.kubernetes.io/name": "effect-raft",
            "app.kubernetes.io/instance": "platform"
          })

        // The pod has the guide's additions, and has kept the chart's own volumes and `runAsNonRoot`.
        const volumes = [{ name: "tls" }, { name: "tmp" }, { name: "prices" }]
        expect(findPodTemplate(objects)).toMatchObject({
          metadata: { labels: { team: "sales" }, annotations: { "example.com/owner": "sales" } },
          spec: {
            priorityClassName: "databases",
            securityContext: { runAsNonRoot: true },
            volumes,
            containers: [
              { image: "shop:1", volumeMounts: [{ name: "data" }, ...volumes] },
              { name: "sidecar" }
            ]
          }
        })
      }
    })
)

// The next three tests use a `podTemplate` that changes the chart's volume `tmp` and its container `node`.
const changedTmpVolume = { name: "tmp", emptyDir: { sizeLimit: "1Gi" } }
const changedContainer = {
  name: "node",
  command: ["wrapper"],
  startupProbe: { failureThreshold: 500 },
  // YAML gives this value to a key that is left empty.
  volumeMounts: null
}
const changedPodSpec = JSON.stringify({ volumes: [changedTmpVolume], containers: [changedContainer] })

/**
 * Renders the chart with that `podTemplate`, and with `maintenance`, which keeps the pods up without a node.
 */
const renderChangedPod = Effect.suspend(() => {
  const flags = [`--set=${requiredValues},maintenance=true`, `--set-json=podTemplate.spec=${changedPodSpec}`]
  return Programs.run("helm", ["template", "shop", chart, ...flags])
})

Command.scenario("a volume in podTemplate changes the chart's volume of the same name", () =>
  Effect.gen(function* () {
    const pod = findPodTemplate(yield* parse(yield* renderChangedPod))
    expect(pod.spec).toMatchObject({ volumes: [{ name: "tls" }, changedTmpVolume] })
  })
)

Command.scenario("an empty `volumeMounts` in podTemplate does not remove the mount of the data volume", () =>
  Effect.gen(function* () {
    expect(yield* renderChangedPod).toContain("mountPath: /data")
  })
)

Command.scenario(
  "in maintenance, the container sleeps and has no probes, even if podTemplate sets a command and a probe",
  () =>
    Effect.gen(function* () {
      const manifests = yield* renderChangedPod
      expect(manifests).not.toContain("Probe")
      const pod = findPodTemplate(yield* parse(manifests))
      expect(pod.spec).toMatchObject({ containers: [{ command: ["sleep", "infinity"] }] })
    })
)

Command.scenario(
  "the guide's ServiceMonitor selects exactly one Service, and the port of the admin API in it",
  () =>
    Effect.gen(function* () {
      const [monitor] = yield* parse(findGuideExample("ServiceMonitor"))
      const wantedLabels = Object.entries(monitor!.spec.selector.matchLabels)
      const objects = yield* parse(yield* render("store=true"))
      const services = objects.filter(
        ({ kind, metadata }) =>
          kind === "Service" && wantedLabels.every(([key, value]) => metadata.labels[key] === value)
      )
      // It must be the Service that also lists the pods that are not ready, so that their metrics are scraped
      // too.
      expect(services).toMatchObject([{ spec: { publishNotReadyAddresses: true } }])
      expect(services[0]!.spec.ports).toContainEqual({ name: monitor!.spec.endpoints[0].port, port: 7101 })
    })
)

Command.scenario("an invalid value is refused, with a message that names it and says what is wrong", () =>
  Effect.gen(function* () {
    // In each key, the last value is the invalid one.
    const messagesByValues = {
      "replicas=2": /replicas.*got 2, want 3/,
      "replica=5": /'replica' not allowed/,
      "memory=2G": /memory.*Mi\|Gi/,
      "gracePeriodSeconds=30": /gracePeriodSeconds.*want 60/,
      "image=": /image is "". Expected NAME:TAG/,
      "image=registry.example:5000/shop": /Expected NAME:TAG/,
      "image=shop:latest": /a tag that never changes/,
      "archive=s3://BUCKET/shop": /the name of your bucket/,
      "restore=latest": /a name from `effect-raft archive list`/,
      [`restore=${historyName}@2026-03-01T14:30`]: /a time with its zone/,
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
    for (const [values, expectedMessage] of Object.entries(messagesByValues)) {
      const error = yield* Effect.flip(render(values))
      expect(error, values).toMatch(expectedMessage)

      // The error begins with the command line, which has the name anyway, so look only at Helm's output.
      const helmOutput = error.slice(error.indexOf(" exited with "))
      const invalidValue = values.split(",").at(-1)!
      const topLevelName = /^\w+/.exec(invalidValue)![0]
      expect(helmOutput, values).toContain(topLevelName)
    }
  })
)

Command.scenario("a release whose name has a dot is refused", () =>
  Effect.gen(function* () {
    const error = yield* Effect.flip(render("store=true", "my.shop"))
    expect(error).toContain("lowercase letters, digits and dashes")
  })
)
